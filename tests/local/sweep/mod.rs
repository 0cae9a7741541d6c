//! The sweep of operations and faults in local mode.

mod machine;
mod repairs;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    time::Duration,
};

use quorate_plan::status::ClusterStatus;
use quorate_test::{
    HANG_TIMEOUT, SECONDS,
    etcd::{Cluster, wait_until},
    old::at,
    scenario::client::{Endpoint, Login, read_files},
    sweep::{self, Cell, Fault, Member, Observation, Operation, Scope, Selection, State, Subject},
    tag,
    up::processes_below,
};
use quorate_util::files;
use rustix::process::Signal;
use serde_json::Value;

use self::machine::{Machine, with_private_mounts};

#[tag(gate, root, heavy)]
#[test]
fn chosen_cells() {
    let cells = [
        // With failing disks under all members, the status once advised a replacement.
        Cell::new(Operation::RollingUpdate, Fault::IoError, Scope::All),
        Cell::new(Operation::Move, Fault::FullDisk, Scope::One),
        Cell::new(Operation::ScaleOut, Fault::PermissionDenied, Scope::One),
        Cell::new(Operation::ScaleIn, Fault::MachineDown, Scope::One),
        Cell::new(Operation::CertificateChange, Fault::TruncatedDatabase, Scope::One),
        Cell::new(Operation::Restore, Fault::ReadOnlyDisk, Scope::All),
    ];
    with_private_mounts(|| sweep::run::<Local>(Selection::Fixed(&cells)));
}

#[tag(soak, root, heavy, seeded)]
#[test]
fn a_sample_of_cells() {
    with_private_mounts(|| sweep::run::<Local>(Selection::Sample(10)));
}

#[tag(soak, root, heavy)]
#[test]
fn every_cell() {
    with_private_mounts(|| sweep::run::<Local>(Selection::All));
}

struct Local {
    cell: Cell,
    machine: Machine,
    /// The cluster that is adopted.
    source: Option<Cluster>,
    /// The status before the operation.
    before: ClusterStatus,
    /// The member that has a fault of one member.
    victim: String,
    released: BTreeSet<String>,
    voters: Vec<String>,
    /// How often each member had been told to stop when it was last up.
    stops: BTreeMap<String, usize>,
    is_off: bool,
    has_fault: bool,
}

impl Local {
    /// Peers use no TLS, so that the member list can be read whatever happens to the certificates.
    fn write_spec(&self, etcd: &str) {
        let uses_tls = matches!(
            self.cell.operation,
            Operation::CertificateChange | Operation::RollingUpdate | Operation::Restore
        );
        let client = if uses_tls { "" } else { ", client: {mode: Disabled}" };
        let fields = match &self.source {
            Some(source) => {
                format!(r#"bootstrap: {{join: {{endpoints: ["{}"]}}}}"#, source.members[0].client_url)
            }
            None => format!(
                "version: {}, tls: {{peer: {{mode: Disabled}}{client}}}, etcd: {{{etcd}}}",
                self.machine.up.binary.version
            ),
        };
        self.machine.write_spec(&format!("size: {}, {fields}", self.first_size()));
    }

    fn first_size(&self) -> i64 {
        if self.cell.operation == Operation::ScaleIn {
            5
        } else {
            3
        }
    }

    fn names(&self) -> Vec<String> {
        let all = files::names(&self.machine.up.dir().join("members")).unwrap();
        all.into_iter().filter(|name| !name.starts_with('.')).collect()
    }

    fn client(&self, url: &str) -> (Login, Endpoint) {
        let login = if url.starts_with("https") {
            Login::certificate(&read_files(&self.machine.up.dir(), &["tls"])).unwrap()
        } else {
            Login::None
        };
        (login, Endpoint { url: url.into(), server_name: None })
    }

    fn write_key(&self, url: &str) {
        let (login, endpoint) = self.client(url);
        wait_until("a write succeeds", || login.put(&endpoint, "/key", "kept").is_ok());
    }

    /// Returns the peer URL of a member whose process is neither gone nor suspended.
    fn peer_url(&self, name: &str) -> Option<String> {
        let pid = self.machine.up.member_pid(name)?;
        let read = |file| std::fs::read_to_string(format!("/proc/{pid}/{file}")).ok();
        if read("stat")?.contains(") T ") {
            return None;
        }
        read("cmdline")?
            .split('\0')
            .find_map(|flag| Some(flag.strip_prefix("--listen-peer-urls=")?.into()))
    }

    fn is_done(&self, status: &ClusterStatus) -> bool {
        let authority = |status: &ClusterStatus| {
            status.certificates.clone()?.client.map(|side| (side.authority, side.step))
        };
        let is_whole = status.is("Ready")
            && status.operation.is_none()
            && status.members.len() == self.cell.operation.size();
        match self.cell.operation {
            Operation::Uninstall => !self.machine.up.dir().join("record.yaml").exists(),
            Operation::Adoption => at("BothServe")(status),
            _ if !is_whole => false,
            Operation::RollingUpdate | Operation::UpdateInPlace => {
                status.observed_generation > self.before.observed_generation
            }
            Operation::CertificateChange => {
                authority(status) != authority(&self.before)
                    && authority(status).is_some_and(|(_, step)| step.is_none())
            }
            Operation::Move => !self.names().contains(self.before.leader.as_ref().unwrap()),
            Operation::Restore => status.cluster_id != self.before.cluster_id,
            Operation::Create | Operation::ScaleOut | Operation::ScaleIn => true,
        }
    }
}

/// Asks a member for the names of the voters, which works without a quorum.
fn voters_at(peer_url: &str) -> Option<Vec<String>> {
    let mut stream = TcpStream::connect(peer_url.strip_prefix("http://")?).ok()?;
    stream.set_read_timeout(Some(SECONDS(5))).ok()?;
    stream.write_all(b"GET /members HTTP/1.0\r\nHost: localhost\r\n\r\n").ok()?;
    // etcd closes the connection only after its read timeout.
    let body = BufReader::new(stream)
        .lines()
        .map_while(Result::ok)
        .skip_while(|line| !line.is_empty())
        .nth(1)?;
    let members: Vec<Value> = serde_json::from_str(&body).ok()?;
    Some(
        members
            .iter()
            .filter(|member| member["isLearner"] != true)
            .filter_map(|member| Some(member["name"].as_str()?.into()))
            .collect(),
    )
}

impl Subject for Local {
    const PARALLEL: usize = 4;
    const QUIET: Duration = Duration::from_secs(6);
    const TIMEOUT: Duration = HANG_TIMEOUT;

    fn exclusion(Cell { operation, fault, scope }: Cell) -> Option<&'static str> {
        use Operation::{Adoption, Create, RollingUpdate};
        match (operation, fault, scope) {
            (Operation::UpdateInPlace, ..) => Some("only Pods are updated in place"),
            (_, Fault::AdmissionRefusal, _) => Some("only Kubernetes has admission control"),
            (_, Fault::TruncatedDatabase, Scope::All) => Some("the loss of all copies cannot be undone"),
            (Create | Adoption, Fault::TruncatedDatabase, _) => Some("a new member has no database to lose"),
            (_, Fault::OtherUser, Scope::One) => Some("one user runs all members"),
            (Create | Adoption | RollingUpdate, Fault::OtherUser, _) => {
                Some("the operation has no second command")
            }
            _ => None,
        }
    }

    fn set_up(cell: Cell) -> Self {
        let machine = Machine::new();
        let source =
            (cell.operation == Operation::Adoption).then(|| Cluster::start(&machine.up.binary, 3, &[]));
        let (before, victim, released, voters, stops) = Default::default();
        let mut local = Self {
            cell,
            machine,
            source,
            before,
            victim,
            released,
            voters,
            stops,
            is_off: false,
            has_fault: true,
        };
        local
            .source
            .iter()
            .for_each(|source| local.write_key(&source.members[0].client_url));
        local.write_spec("");
        local.machine.up.run();
        let (machine, up) = (&local.machine, &local.machine.up);
        let is_new = matches!(cell.operation, Operation::Create | Operation::Adoption);
        if is_new {
            // The fault needs a member, so it begins as soon as the first one has a data directory.
            let first = || local.names().into_iter().find(|name| up.member_dir(name).join("data").exists());
            up.wait("the first member", HANG_TIMEOUT, |_| first().is_some());
            local.victim = first().unwrap();
        } else {
            up.wait_ready(local.first_size());
            (local.before, local.victim) = (up.status(), up.follower());
            local.write_key(&local.before.members[0].client_url);
        }
        if cell.operation == Operation::Restore {
            machine.run("backup --to $PWD/store --skip-verification", false).unwrap();
        }
        if cell.fault == Fault::MachineDown {
            wait_until("the member has a process", || {
                !processes_below(&up.member_dir(&local.victim)).is_empty()
            });
        }
        machine.signal_up(Signal::STOP);
        if (cell.fault, cell.scope) == (Fault::FullDisk, Scope::One) {
            machine.give_own_disk(&local.victim);
            if !is_new {
                machine.signal_up(Signal::CONT);
                wait_until("the member is back", || {
                    local.peer_url(&local.victim).and_then(|url| voters_at(&url)).is_some()
                });
            }
        }
        local
    }

    fn inject(&mut self) -> Vec<String> {
        let Cell { fault, scope, .. } = self.cell;
        let mut members = self.names();
        members.retain(|name| {
            (scope == Scope::All || *name == self.victim)
                && self.machine.up.member_dir(name).join("data").exists()
        });
        assert!(!members.is_empty(), "the fault affects no member");
        self.released
            .extend((fault == Fault::TruncatedDatabase).then(|| self.victim.clone()));
        self.is_off = (fault, scope) == (Fault::MachineDown, Scope::All);
        self.machine
            .inject(fault, scope, &members)
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    fn begin(&mut self) -> Result<(), String> {
        if !self.is_off {
            self.machine.signal_up(Signal::CONT);
        }
        let command = match self.cell.operation {
            Operation::Create | Operation::Adoption => return Ok(()),
            Operation::UpdateInPlace => unreachable!("the operation is excluded"),
            Operation::RollingUpdate => {
                self.write_spec("snapshotCount: 5000");
                return Ok(());
            }
            scale @ (Operation::ScaleOut | Operation::ScaleIn) => format!("scale {}", scale.size()),
            Operation::CertificateChange => {
                // A CA that was created in the same second would satisfy the request.
                std::thread::sleep(quorate_test::SECONDS(1));
                "rotate-certificates".into()
            }
            Operation::Move => format!("replace {}", self.before.leader.as_ref().unwrap()),
            Operation::Restore => "restore --from $PWD/store --yes --timeout 180".into(),
            Operation::Uninstall => "down --wipe --yes".into(),
        };
        self.released.extend(command.strip_prefix("replace ").map(str::to_owned));
        let result = self
            .machine
            .run(&command, self.has_fault && self.cell.fault == Fault::OtherUser);
        if let (Operation::Restore, Err(output)) = (self.cell.operation, &result) {
            assert!(
                self.names().contains(self.before.leader.as_ref().unwrap()),
                "a failed restore ended the cluster: {output}"
            );
        }
        result
    }

    fn observe(&mut self) -> Observation {
        let status = self.machine.up.status();
        let mut urls: Vec<_> = self.names().into_iter().map(|name| (self.peer_url(&name), name)).collect();
        urls.extend(
            self.source
                .iter()
                .flat_map(|source| &source.members)
                .map(|old| (Some(old.peer_url.clone()), old.name.clone())),
        );
        let mut members = Vec::new();
        for (url, name) in urls {
            let count = || {
                self.machine
                    .read(&name, "etcd.log")
                    .matches("received signal; shutting down")
                    .count()
            };
            // A member that has been told to stop may still answer, but its start is then the older entry.
            let starts_last = || {
                self.machine
                    .read(&name, "etcd.log")
                    .rsplit("received signal; shutting down")
                    .next()
                    .unwrap()
                    .contains("Running: ")
            };
            let state = match (url.and_then(|url| voters_at(&url)), count()) {
                (Some(_), stops) if stops == 0 || starts_last() => {
                    self.stops.insert(name.clone(), stops);
                    State::Up
                }
                (_, stops) if self.stops.get(&name).is_some_and(|known| stops > *known) => State::Stopped,
                _ => State::Down,
            };
            members.push(Member {
                is_released: self.released.contains(&name),
                name,
                is_voter: false,
                state,
                has_data: true,
            });
        }
        // The list is read last, so that it never has a member that has exited because of its removal.
        let source = self.source.iter().map(|source| source.members[0].peer_url.clone());
        let up = members
            .iter()
            .filter(|member| member.state == State::Up)
            .map(|member| &member.name);
        let mut urls = source.chain(status.leader.iter().chain(up).filter_map(|name| self.peer_url(name)));
        // A bootstrap may start over until the cluster has formed, because no client has been admitted.
        if status.cluster_id.is_some()
            && let Some(voters) = urls.find_map(|url| voters_at(&url))
        {
            self.voters = voters;
        }
        members
            .iter_mut()
            .for_each(|member| member.is_voter = self.voters.contains(&member.name));
        let report = match (self.is_off, status.conditions.is_empty()) {
            (true, _) => String::from_utf8_lossy(&self.machine.up.command(&["status"]).stderr).into(),
            // Without room for the status, `quorate status` refers to the log.
            (_, true) => self.machine.up.log().lines().last().unwrap_or_default().into(),
            _ => sweep::messages(&status),
        };
        let is_done = self.is_done(&status)
            && members.iter().all(|member| member.state == State::Up || !member.is_voter);
        Observation { members, report, is_done }
    }

    fn follow(&mut self, advice: &str) {
        // To run `up` again is to remove the fault.
        if let Some(arguments) = advice.strip_prefix("quorate ").filter(|rest| !rest.starts_with("up")) {
            self.released.extend(arguments.strip_prefix("replace ").map(str::to_owned));
            let _ = self.machine.run(arguments, false);
        }
    }

    fn remove_fault(&mut self) {
        self.machine.remove_fault();
        self.has_fault = false;
        if self.cell.operation != Operation::Uninstall && std::mem::take(&mut self.is_off) {
            self.machine.up.run();
        }
    }

    fn check_keys(&mut self) {
        let members = self.machine.up.status().members;
        if self.cell.operation == Operation::Create {
            self.write_key(&members[0].client_url);
        }
        for member in members.iter().filter(|member| member.ready) {
            let (login, endpoint) = self.client(&member.client_url);
            wait_until("the member serves the key", || {
                login.get(&endpoint, "/key").is_ok_and(|keys| keys["/key"] == "kept")
            });
        }
    }

    fn diagnostics(&self) -> String {
        self.machine.up.log()
    }
}
