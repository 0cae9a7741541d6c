//! The [sweep](quorate_test::sweep) against the installed operator.
//!
//! All members share one node, so a machine that is down is a member whose processes are frozen. [`crate::nodes`]
//! has real node failures.

mod faults;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    process::Command,
    rc::Rc,
    time::Duration,
};

use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_plan::status::ClusterStatus;
use quorate_test::{
    SECONDS,
    etcd::wait_until,
    kubernetes::{
        PVC,
        namespace::{TestNamespace, secret},
    },
    load::connect,
    sweep::{self, Cell, Fault, Member, Observation, Operation, Scope, Selection, State, Subject},
    tag,
};
use rustix::process::Signal;

use self::faults::Processes;
use crate::{
    admission::{Policy, REFUSAL},
    migration::adoption::{delete, etcdctl},
    storage::{Volumes, volume_dir},
};

/// The exit code of a command that stops waiting for a request that goes on.
const TIMED_OUT: i32 = 5;
/// The number of volumes that [`Volumes`] deletes.
const MAX_VOLUMES: usize = 9;

#[tag(gate, root, slow)]
#[test]
fn chosen_cells() {
    sweep::run::<Cluster>(Selection::Fixed(&[
        Cell::new(Operation::RollingUpdate, Fault::AdmissionRefusal, Scope::One),
        // The members once stayed down after the advice for read-only volumes had been followed.
        Cell::new(Operation::Move, Fault::ReadOnlyDisk, Scope::All),
    ]));
}

#[tag(soak, root, seeded)]
#[test]
fn a_sample_of_cells() {
    sweep::run::<Cluster>(Selection::Sample(6));
}

struct Cluster {
    cell: Cell,
    namespace: Rc<TestNamespace>,
    volumes: Volumes<Rc<TestNamespace>>,
    dirs: Vec<PathBuf>,
    /// The status and the peer CAs before the operation.
    before: ClusterStatus,
    cas: Vec<String>,
    broken: Vec<PathBuf>,
    policy: Option<Policy>,
    released: BTreeSet<String>,
    voters: Vec<String>,
    /// The last state of each member, with the UID of its Pod and its processes.
    seen: BTreeMap<String, (State, Option<String>, Option<Processes>)>,
}

impl Cluster {
    fn apply(&self, size: usize, more: &str) {
        let storage = self.volumes.spec().replace("size: 3", &format!("size: {size}"));
        let tls = "tls: {rotationWindow: 5s, peer: {mode: Managed}, client: {mode: Disabled}}";
        let pod = "podTemplate: {spec: {containers: [{name: etcd, envFrom: [{secretRef: {name: needed}}]}]}}";
        self.namespace.apply("demo", &format!("{storage}\n{tls}\n{pod}\n{more}"));
    }

    fn kubectl(&self, line: &str) {
        self.namespace.kubectl.must(&Vec::from_iter(line.split(' ')), "");
    }

    fn quorate(&self, line: &str) -> Result<(), String> {
        let mut command = Command::new("timeout");
        command.arg("120").arg(quorate_test::up::quorate_path()).args(line.split(' '));
        let output = command.args(["--namespace", self.namespace.kubectl.name()]).output().unwrap();
        match output.status.code() {
            Some(0 | TIMED_OUT) => Ok(()),
            _ => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
        }
    }

    fn processes(&self, member: &str) -> Option<Processes> {
        Processes::find(self.namespace.kubectl.name(), member)
    }

    fn freeze(&self, member: &str) {
        self.signal(member, Signal::STOP);
        wait_until("the member is frozen", || self.processes(member).is_some_and(|found| found.is_frozen));
    }

    fn signal(&self, member: &str, signal: Signal) {
        if let Some(processes) = self.processes(member) {
            processes.signal(signal);
        }
    }

    fn thaw(&self) {
        self.before
            .members
            .iter()
            .for_each(|member| self.signal(&member.name, Signal::CONT));
    }

    fn cas(&self) -> Vec<String> {
        secret(&self.namespace, "demo-peer-ca")
            .unwrap_or_default()
            .into_keys()
            .filter(|key| key.ends_with(".crt"))
            .collect()
    }

    /// Asks etcd for its voters.
    fn voters(&self, pod: &Pod) -> Option<Vec<String>> {
        let url = format!("http://{}:2379", pod.status.as_ref()?.pod_ip.as_ref()?);
        let ask = async { connect(&url).await?.member_list().await.ok() };
        let list = self
            .namespace
            .wait_for(async { tokio::time::timeout(SECONDS(2), ask).await.ok()? })?;
        Some(
            list.members()
                .iter()
                .filter(|member| !member.is_learner())
                .map(|member| member.name().to_owned())
                .collect(),
        )
    }

    fn update_state(&mut self, name: &str, pod: Option<&Pod>) -> State {
        let uid = pod
            .filter(|pod| pod.metadata.deletion_timestamp.is_none())
            .and_then(ResourceExt::uid);
        let processes = self.processes(name).filter(|processes| !processes.is_frozen);
        let is_ready = pod
            .and_then(|pod| pod.status.as_ref()?.container_statuses.as_ref()?.first())
            .is_some_and(|etcd| etcd.ready);
        let state = match self.seen.get(name) {
            Some((State::Up, known, _)) if *known != uid => State::Stopped,
            Some((State::Up, _, known)) if *known == processes => State::Up,
            _ if is_ready && uid.is_some() && processes.is_some() => State::Up,
            Some((State::Stopped, ..)) => State::Stopped,
            _ => State::Down,
        };
        self.seen.insert(name.to_owned(), (state, uid, processes));
        state
    }

    fn is_done(&self, cluster: &EtcdCluster) -> bool {
        let Some(status) = &cluster.status else {
            return false;
        };
        let is_whole = status.observed_generation == cluster.metadata.generation
            && status.is("Ready")
            && self.voters.len() == cluster.spec.size as usize
            && self
                .voters
                .iter()
                .all(|name| matches!(self.seen.get(name), Some((State::Up, ..))));
        is_whole
            && match self.cell.operation {
                Operation::CertificateChange => {
                    let is_settled = status
                        .condition("CertificatesReady")
                        .is_some_and(|found| found.reason == "AsExpected");
                    is_settled && self.cas().iter().all(|ca| !self.cas.contains(ca))
                }
                Operation::Move => !self.voters.contains(&self.before.members[1].name),
                Operation::Restore => status.cluster_id != self.before.cluster_id,
                Operation::Uninstall => false,
                _ => true,
            }
    }
}

impl Subject for Cluster {
    const PARALLEL: usize = 2;
    /// The kubelet waits up to five minutes before it restarts a container.
    const TIMEOUT: Duration = Duration::from_secs(400);

    fn exclusion(Cell { operation, fault, scope }: Cell) -> Option<&'static str> {
        use {Fault::*, Operation::*};
        match (operation, fault, scope) {
            (_, OtherUser, _) => Some("commands do not touch the volumes"),
            (_, TruncatedDatabase, Scope::All) => Some("no copy of the data would be left"),
            (Create | Adoption, MachineDown, _) => Some("no process exists that could be frozen"),
            (Create, TruncatedDatabase | MissingFile | AdmissionRefusal, Scope::One) => {
                Some("no member has a name or data yet")
            }
            _ => None,
        }
    }

    fn set_up(cell: Cell) -> Self {
        let namespace = Rc::new(TestNamespace::new("quorate-sweep"));
        let mut cluster = Self {
            cell,
            volumes: Volumes::new(Rc::clone(&namespace)),
            namespace,
            dirs: Vec::new(),
            before: ClusterStatus::default(),
            cas: Vec::new(),
            broken: Vec::new(),
            policy: None,
            released: BTreeSet::new(),
            voters: Vec::new(),
            seen: BTreeMap::new(),
        };
        let namespace = &cluster.namespace;
        // A new cluster must not get around the fault with a spare volume.
        let count = if cell.operation == Operation::Create { 3 } else { 7 };
        cluster.dirs = (0..count).map(|number| cluster.volumes.add(number, None)).collect();
        cluster.dirs.iter().for_each(|dir| faults::prepare(cell.fault, dir));
        cluster.kubectl("create secret generic needed");
        if cell.operation == Operation::Create {
            return cluster;
        }
        let size = if cell.operation == Operation::ScaleIn { 5 } else { 3 };
        cluster.apply(size, "");
        namespace.wait_ready("demo", size as i64);
        etcdctl(namespace, &["put", "key", "kept"]);
        (cluster.before, cluster.cas) = (namespace.status("demo"), cluster.cas());
        match cell.operation {
            Operation::Adoption => {
                delete(namespace);
                cluster.kubectl("wait pods --all --for=delete --timeout=120s");
            }
            Operation::Restore => {
                namespace.kubectl.must(&["apply", "--filename=-"], PVC);
                namespace.quorate(&["backup", "--claim=backups"]);
            }
            _ => {}
        }
        cluster
    }

    fn inject(&mut self) -> Vec<String> {
        let Cell { fault, scope, .. } = self.cell;
        let count = if scope == Scope::One { 1 } else { usize::MAX };
        let members: Vec<_> = self
            .before
            .members
            .iter()
            .take(count)
            .map(|member| member.name.clone())
            .collect();
        if self.cell.operation != Operation::Adoption {
            assert!(
                members.iter().all(|member| self.processes(member).is_some()),
                "a signal would miss one of {members:?}"
            );
        }
        match (fault, scope) {
            (Fault::MachineDown, _) => members.iter().for_each(|member| self.freeze(member)),
            (Fault::MissingFile, Scope::All) => {
                self.kubectl("delete secret needed");
                assert_eq!(secret(&self.namespace, "needed"), None);
            }
            (Fault::AdmissionRefusal, Scope::All) => {
                self.policy = Some(Policy::refusing(&self.namespace, "true"))
            }
            (Fault::AdmissionRefusal, Scope::One) => {
                self.policy = Some(Policy::refusing(
                    &self.namespace,
                    &format!("object.metadata.name == '{}'", members[0]),
                ));
            }
            _ => {
                self.broken = match members.as_slice() {
                    [member] => vec![volume_dir(&self.namespace, member)],
                    _ => self.dirs.iter().take(count).cloned().collect(),
                };
                for dir in &self.broken {
                    faults::inject(fault, dir, || {
                        members.iter().for_each(|member| self.signal(member, Signal::KILL))
                    });
                }
                if matches!(fault, Fault::MissingFile | Fault::TruncatedDatabase) {
                    self.released.extend(members);
                }
            }
        }
        let phrases: &[&str] = match fault {
            Fault::PermissionDenied => &["permission denied"],
            Fault::IoError => &["input/output error"],
            Fault::FullDisk => &["no space left", "not enough space"],
            Fault::ReadOnlyDisk => &["read-only file system"],
            Fault::MissingFile => &["Secret needed", "secret \"needed\"", "data directory"],
            Fault::AdmissionRefusal => &[REFUSAL],
            Fault::MachineDown => &["not respond", "no response", "cannot reach"],
            _ => &["truncated"],
        };
        phrases.iter().map(ToString::to_string).collect()
    }

    fn begin(&mut self) -> Result<(), String> {
        match self.cell.operation {
            Operation::Create | Operation::ScaleIn => self.apply(3, ""),
            Operation::ScaleOut => self.apply(5, ""),
            Operation::RollingUpdate => self.apply(3, "etcd: {snapshotCount: 5000}"),
            Operation::UpdateInPlace => self.kubectl(concat!(
                r#"patch etcd demo --type=json --patch=[{"op":"add","path":"/spec/podTemplate/metadata","value":{"labels":{"a":"b"}}},"#,
                r#"{"op":"add","path":"/spec/podTemplate/spec/containers/0/resources","value":{"requests":{"cpu":"20m","memory":"200Mi"}}}]"#
            )),
            Operation::CertificateChange => self.quorate("rotate-certificates")?,
            Operation::Move => self.kubectl(&format!(
                "annotate etcdmember {} quorate.dev/replace-requested=true",
                self.before.members[1].name
            )),
            Operation::Restore => self.quorate("restore --claim=backups --yes --timeout=1s")?,
            Operation::Adoption => self.apply(3, "bootstrap: {adopt: true}"),
            Operation::Uninstall => self.kubectl("delete etcd demo"),
        }
        Ok(())
    }

    fn observe(&mut self) -> Observation {
        let (namespace, all) = (&self.namespace, Default::default());
        let pvcs = namespace
            .wait_for(namespace.api::<PersistentVolumeClaim>().list_metadata(&all))
            .unwrap();
        let pods = namespace.wait_for(namespace.api::<Pod>().list(&all)).unwrap().items;
        let cluster = namespace.wait_for(namespace.api::<EtcdCluster>().get_opt("demo")).unwrap();
        let kept = pvcs
            .iter()
            .filter(|pvc| pvc.metadata.deletion_timestamp.is_none())
            .map(ResourceExt::name_any);
        let kept: BTreeSet<_> = kept.filter(|name| name.starts_with("demo-")).collect();
        let mut states = BTreeMap::new();
        for name in &kept | &self.voters.iter().cloned().collect() {
            let state = self.update_state(&name, pods.iter().find(|pod| pod.name_any() == name));
            states.insert(name, state);
        }
        // Last, so that a member that was deleted after its removal is not taken for a voter.
        let mut up = pods.iter().filter(|pod| states.get(&pod.name_any()) == Some(&State::Up));
        if let Some(voters) = up.find_map(|pod| self.voters(pod)) {
            self.voters = voters;
        }
        let member = |(name, state)| Member {
            is_voter: self.voters.contains(&name),
            has_data: kept.contains(&name),
            is_released: self.released.contains(&name),
            name,
            state,
        };
        let is_gone = self.cell.operation == Operation::Uninstall && pods.is_empty();
        Observation {
            members: states.into_iter().map(member).collect(),
            is_done: cluster.as_ref().map_or(is_gone, |cluster| self.is_done(cluster)),
            report: sweep::messages(&cluster.and_then(|cluster| cluster.status).unwrap_or_default()),
        }
    }

    fn follow(&mut self, advice: &str) {
        self.released.extend(advice.strip_prefix("quorate replace ").map(str::to_owned));
        match advice.split_once(' ').unwrap() {
            ("quorate", line) => drop(self.quorate(line)),
            (_, line) => drop(self.namespace.kubectl.run(&Vec::from_iter(line.split(' ')), "")),
        }
    }

    fn remove_fault(&mut self) {
        self.thaw();
        // The status advises deleting these Pods, whose containers keep the read-only mount.
        let mut read_only = self.namespace.pods();
        read_only.retain(|pod| self.cell.fault == Fault::ReadOnlyDisk && self.processes(pod).is_none());
        self.broken.iter().for_each(|dir| faults::remove(self.cell.fault, dir));
        read_only
            .iter()
            .for_each(|pod| self.kubectl(&format!("delete pod {pod} --ignore-not-found --wait=false")));
        // No provisioner replaces the volumes of members that were given up during the fault.
        for number in self.dirs.len()..MAX_VOLUMES {
            self.volumes.add(number, None);
        }
        if let Some(policy) = self.policy.take() {
            policy.delete(&self.namespace);
        }
        if secret(&self.namespace, "needed").is_none() {
            self.kubectl("create secret generic needed");
        }
    }

    fn check_keys(&mut self) {
        let expected = if self.cell.operation == Operation::Create {
            ""
        } else {
            "kept"
        };
        assert_eq!(etcdctl(&self.namespace, &["get", "key", "--print-value-only"]), expected);
    }

    fn diagnostics(&self) -> String {
        self.namespace.kubectl.run(&["get", "pods,pvc"], "").out + &self.namespace.events().join("\n")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.thaw();
        self.namespace
            .kubectl
            .run(&["delete", "etcd", "demo", "--cascade=foreground", "--timeout=60s"], "");
    }
}
