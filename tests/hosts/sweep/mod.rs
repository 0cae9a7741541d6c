//! The [sweep](quorate_test::sweep) on hosts. A fault of one member is on host 3.

mod members;

use std::{
    fs,
    process::{Command, Output},
    thread::sleep,
};

use quorate_plan::status::ClusterStatus;
use quorate_test::{
    MILLIS,
    hosts::{Hosts, MEMBERS, etcds, number},
    sweep::{self, Cell, Fault, Member, Observation, Operation, Scope, Selection, State, Subject, probes},
    tag,
};
use tempfile::TempDir;

use self::members::Members;
use crate::{
    helpers::grow_database,
    tls::restricted_cas::{CONSTRAINED, intermediate_ca},
};

#[tag(gate, slow)]
#[test]
fn chosen_cells() {
    sweep::run::<Cluster>(Selection::Fixed(&[
        Cell::new(Operation::RollingUpdate, Fault::PermissionDenied, Scope::One),
        Cell::new(Operation::Move, Fault::FullDisk, Scope::All),
        // `--wipe` once left the data of a member whose member.yaml was missing.
        Cell::new(Operation::Uninstall, Fault::MissingFile, Scope::One),
    ]));
}

#[tag(soak, seeded)]
#[test]
fn a_sample_of_cells() {
    sweep::run::<Cluster>(Selection::Sample(6));
}

struct Cluster {
    cell: Cell,
    hosts: Hosts,
    count: usize,
    /// The hosts that have power.
    on: Vec<usize>,
    members: Members,
    /// The status before the operation.
    before: ClusterStatus,
    new_ca: TempDir,
}

impl Subject for Cluster {
    const PARALLEL: usize = 2;

    fn exclusion(Cell { operation, fault, scope }: Cell) -> Option<&'static str> {
        match (fault, operation, scope) {
            (_, Operation::UpdateInPlace, _) => Some("only Pods are updated in place"),
            (Fault::AdmissionRefusal, ..) => Some("hosts have no admission control"),
            (Fault::OtherUser, ..) => Some("only the agent writes a member's files"),
            (
                Fault::IoError | Fault::MissingFile | Fault::TruncatedDatabase,
                Operation::Create | Operation::Adoption,
                _,
            ) => Some("no agent has a member yet"),
            (Fault::TruncatedDatabase, _, Scope::All) => Some("no copy of the data would remain"),
            _ => None,
        }
    }

    fn set_up(cell: Cell) -> Self {
        let size = if cell.operation == Operation::ScaleIn { 5 } else { 3 };
        // The advice to forget a host needs a spare.
        let count = cell.operation.size().max(size) + usize::from(cell.fault == Fault::MachineDown);
        let (hosts, mut before) = (Hosts::prepare(count), ClusterStatus::default());
        if cell.fault != Fault::MachineDown {
            let mount = format!("mkdir -p {MEMBERS}; mount -t tmpfs -o size=700m,mode=755 disk {MEMBERS}");
            (1..=count).for_each(|host| _ = hosts.sh(host, &mount));
        }
        match cell.operation {
            Operation::Create => {}
            Operation::Adoption => {
                hosts.start_unmanaged(&[1, 2, 3]);
                grow_database(&hosts);
                hosts.sh(
                    1,
                    &format!("/usr/local/lib/quorate/etcd/{}/etcdctl put key kept", hosts.binary.version),
                );
            }
            _ => {
                hosts.up(&format!("size: {size}"), count);
                hosts.etcdctl(&["put", "key", "kept"]);
                before = hosts.wait("the cluster is ready", |status| status.is("Ready"));
            }
        }
        let (members, new_ca) = (Members::default(), intermediate_ca(CONSTRAINED));
        let cluster = Self { cell, hosts, count, on: (1..=count).collect(), members, before, new_ca };
        if cell.operation == Operation::Restore {
            cluster
                .hosts
                .succeed(&["backup", "--to", &cluster.store(), "--skip-verification"]);
        }
        cluster
    }

    fn inject(&mut self) -> Vec<String> {
        let phrases: &[&str] = match self.cell.fault {
            Fault::PermissionDenied => {
                self.on_faulty("chmod 555 .; for data in */data; do [ ! -e $data ] || chmod 0 $data; done");
                // The agent's user does not exist before the installation.
                self.on_faulty(&probes::denied("$(id -u quorate || echo 65534)", "."));
                &["permission denied"]
            }
            Fault::FullDisk => {
                // An adopted database is too large even for a disk with room for an empty member.
                let left = if self.cell.operation == Operation::Adoption {
                    80_000
                } else {
                    0
                };
                self.on_faulty(&format!("echo >.used; mount -o remount,size=$(($(df --output=used . | tail -1) + {left} + 256))k $PWD"));
                self.on_faulty("head -c 1M /dev/zero >.used || true");
                self.on_faulty(&probes::full(".", left + probes::WAL_KIB));
                &["no space", "is full", "free space", "enough space"]
            }
            Fault::IoError => {
                // The device of this file system loses all its blocks, so every lookup fails.
                self.on_faulty(
                    "mkdir /srv/failed; mkfs.ext4 -q -O ^has_journal -E root_owner=$(id -u quorate):0 /srv/image 2m
                     mount -o loop,errors=continue /srv/image /srv/failed; truncate -s 0 /srv/image
                     device=$(findmnt -no SOURCE /srv/failed); losetup -c $device; blockdev --flushbufs $device
                     for data in */data; do [ ! -e $data ] || mount --bind /srv/failed $data; done",
                );
                self.on_faulty_members(&probes::unreadable("data/member/snap/db"));
                // ext4 may report a missing block as a lack of memory. An uninstallation fails at the mount point.
                &["input/output error", "cannot allocate memory", "cannot remove"]
            }
            Fault::ReadOnlyDisk => {
                self.on_faulty("mount --bind -o ro $PWD $PWD");
                self.on_faulty(&probes::read_only("."));
                &["read-only"]
            }
            Fault::MissingFile => {
                self.on_faulty_members(&format!(
                    "mv member.yaml member.yaml.away; {}",
                    probes::missing("member.yaml")
                ));
                &["member.yaml"]
            }
            Fault::TruncatedDatabase => {
                let truncate = probes::truncate("data/member/snap/db");
                self.on_faulty_members(&format!(
                    "pid=$(pgrep -ox etcd); kill -STOP $pid; {truncate}; kill -KILL $pid"
                ));
                &["truncated", "SIGBUS", "damaged", "corrupt"]
            }
            Fault::MachineDown => {
                let faulty = self.faulty();
                self.hosts.switch("off", &faulty);
                for host in &faulty {
                    let output = self.hosts.prepared(&["exec", &host.to_string(), "true"]).output().unwrap();
                    assert!(text(&output).contains("is off"), "the fault is not in effect: {output:?}");
                }
                self.on.retain(|host| !faulty.contains(host));
                &["cannot reach", "cannot connect"]
            }
            fault => unreachable!("{fault:?} is excluded"),
        };
        phrases.iter().map(ToString::to_string).collect()
    }

    fn begin(&mut self) -> Result<(), String> {
        let up = |spec, settings: &str| {
            let manifest = self.hosts.edited_manifest(spec, self.count, |text| text + settings);
            self.request(&["up", "-f", &manifest, "--etcd", &etcds(), "--timeout", "1"])
        };
        match self.cell.operation {
            Operation::Create => up("size: 3", ""),
            Operation::Adoption => up("size: 3, bootstrap: {adopt: true}", ""),
            Operation::UpdateInPlace => unreachable!("the operation is excluded"),
            Operation::RollingUpdate => up("size: 3, etcd: {snapshotCount: 4321}", ""),
            Operation::CertificateChange => up(
                "size: 3, tls: {rotationWindow: 2s}",
                &format!("tls: {{folder: {}}}\n", self.new_ca.path().display()),
            ),
            Operation::ScaleOut => self.request(&["scale", "5"]),
            Operation::ScaleIn => self.request(&["scale", "3"]),
            Operation::Move => self.request(&["replace", self.first_member_on("host2")]),
            Operation::Restore => {
                self.request(&["restore", "--from", &self.store(), "--yes", "--timeout", "90"])
            }
            Operation::Uninstall => self.uninstall(),
        }
    }

    fn observe(&mut self) -> Observation {
        sleep(MILLIS(500));
        let mut members = self.members.observe(&self.hosts, &self.on);
        if self.cell.fault == Fault::TruncatedDatabase {
            members
                .iter_mut()
                .for_each(|member| member.is_released = member.name == self.first_member_on("host3"));
        }
        let status = self.hosts.leader_status().map(|(_, status)| status);
        let report = status
            .as_ref()
            .map_or_else(|| text(&self.hosts.command(&["status"])), sweep::messages);
        let is_done = match self.cell.operation {
            Operation::Uninstall => members.iter().all(|member| !member.has_data),
            operation => {
                serving(&members) == operation.size()
                    && status.is_some_and(|status| self.is_complete(&status))
            }
        };
        Observation { members, report, is_done }
    }

    fn follow(&mut self, advice: &str) {
        let mut command = Command::new("timeout");
        command.arg("40").arg(&self.hosts.quorate).args(advice.split(' ').skip(1));
        command.env("QUORATE_DIR", self.hosts.dir()).output().unwrap();
    }

    fn remove_fault(&mut self) {
        // A member that has lost its data is removed before its successor joins.
        if self.cell.fault != Fault::TruncatedDatabase
            && !matches!(self.cell.operation, Operation::Create | Operation::Restore | Operation::Uninstall)
        {
            let voters = self.observe().members.iter().filter(|member| member.is_voter).count();
            assert!(voters >= 3, "Quorate removed a voter whose successor cannot run");
        }
        match self.cell.fault {
            Fault::PermissionDenied => {
                self.on_faulty("for data in */data; do [ ! -e $data ] || chmod 700 $data; done; chmod 755 .")
            }
            Fault::FullDisk => self.on_faulty("mount -o remount,size=700m $PWD"),
            Fault::IoError => self.on_faulty("findmnt -lno TARGET | grep ^$PWD/ | xargs -r umount --lazy -c"),
            Fault::ReadOnlyDisk => self.on_faulty("umount --lazy $PWD"),
            Fault::MissingFile => {
                self.on_faulty("for file in */*.away; do [ ! -e $file ] || mv $file ${file%.away}; done")
            }
            Fault::MachineDown => {
                let mut faulty = self.faulty();
                self.hosts.switch("on", &faulty);
                self.on.extend(&faulty);
                if self.cell.operation == Operation::Adoption {
                    faulty.retain(|host| *host <= 3);
                    faulty.iter().for_each(|host| _ = self.hosts.sh(*host, "rm /var/log/etcd.log"));
                    self.hosts.start_unmanaged(&faulty);
                }
            }
            _ => {}
        }
        // A refused command is repeated next, and may need a leading agent.
        if !matches!(self.cell.operation, Operation::Create | Operation::Adoption | Operation::Uninstall) {
            self.hosts.leading_agent();
        }
    }

    fn check_keys(&mut self) {
        if self.cell.operation == Operation::Create {
            self.hosts.etcdctl(&["put", "key", "kept"]);
        }
        assert_eq!(self.hosts.etcdctl(&["get", "key", "--print-value-only"]), "kept\n");
    }

    /// Dropping the hosts prints the agents' logs.
    fn diagnostics(&self) -> String {
        text(&self.hosts.command(&["host", "list"]))
    }
}

impl Cluster {
    fn faulty(&self) -> Vec<usize> {
        if self.cell.scope == Scope::One {
            vec![3]
        } else {
            (1..=self.count).collect()
        }
    }

    fn on_faulty(&self, script: &str) {
        self.faulty()
            .iter()
            .for_each(|host| _ = self.hosts.sh(*host, &format!("cd {MEMBERS}; {script}")));
    }

    /// Runs a script in the directory of each member on a faulty host.
    fn on_faulty_members(&self, script: &str) {
        let faulty = self.faulty();
        let members = Vec::from_iter(
            self.before
                .members
                .iter()
                .filter(|member| faulty.contains(&number(&member.node))),
        );
        assert!(!members.is_empty(), "the fault affects no member");
        for member in members {
            self.hosts
                .sh(number(&member.node), &format!("cd {MEMBERS}/{}; {script}", member.name));
        }
    }

    fn store(&self) -> String {
        self.hosts.temp_dir.path().join("store").display().to_string()
    }

    fn first_member_on(&self, host: &str) -> &str {
        &self.before.members.iter().find(|member| member.node == host).unwrap().name
    }

    /// Runs a command. The agents continue after its timeout.
    fn request(&self, arguments: &[&str]) -> Result<(), String> {
        let output = self.hosts.command(arguments);
        if matches!(output.status.code(), Some(0 | 5)) {
            Ok(())
        } else {
            Err(text(&output))
        }
    }

    /// Uninstalls from one host, which may be refused but must keep the quorum, and then from all hosts.
    fn uninstall(&mut self) -> Result<(), String> {
        let before = serving(&self.observe().members);
        let _ = self.request(&["host", "uninstall", "host2", "--wipe", "--yes"]);
        let members = self.observe().members;
        let has_stopped = members.iter().any(|member| member.is_voter && member.state == State::Stopped);
        assert!(
            before != 2 || serving(&members) >= 2 || !has_stopped,
            "uninstalling one host ended the quorum"
        );
        self.request(&[
            "host",
            "uninstall",
            "-f",
            &self.hosts.manifest("size: 3", self.count),
            "--wipe",
            "--yes",
        ])
    }

    fn is_complete(&self, status: &ClusterStatus) -> bool {
        let mut names = status.members.iter().map(|member| &member.name);
        let ca = |dir: &std::path::Path| fs::read_to_string(dir.join("ca.crt")).unwrap();
        status.is("Ready")
            && match self.cell.operation {
                Operation::Adoption => names.all(|name| name.starts_with("demo-")),
                Operation::Move => names.all(|name| name != self.first_member_on("host2")),
                Operation::Restore => status.cluster_id != self.before.cluster_id,
                // A trial has the new flag before the status shows the update.
                Operation::RollingUpdate => self
                    .hosts
                    .sh(1, "pgrep -ax etcd | grep -v name=trial || true")
                    .contains("=4321"),
                Operation::CertificateChange => ca(&self.hosts.dir().join("tls")) == ca(self.new_ca.path()),
                _ => true,
            }
    }
}

fn serving(members: &[Member]) -> usize {
    members
        .iter()
        .filter(|member| member.is_voter && member.state == State::Up)
        .count()
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}
