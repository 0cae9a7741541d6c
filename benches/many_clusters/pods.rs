//! The simulated guards and etcd members in the Pods.

use std::{
    collections::{BTreeSet, HashMap},
    net::Ipv4Addr,
    sync::{Mutex, MutexGuard},
};

use jiff::Timestamp;
use quorate_member::guard::protocol::{Assignment, DataReport, GuardReport, Phase, Start};
use quorate_plan::{Admission, ClusterState};

use crate::etcd::{Etcd, GrpcError};

/// All Pods, volumes and etcd clusters.
#[derive(Default)]
pub struct Pods {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    pods: HashMap<Ipv4Addr, Pod>,
    etcds: HashMap<String, Etcd>,
    /// The members whose volumes hold data.
    data: BTreeSet<String>,
}

struct Pod {
    cluster: String,
    assignment: Assignment,
    admission: Option<Admission>,
    since: Option<Timestamp>,
    /// The member ID, or 0 until etcd has started.
    id: u64,
    is_reachable: bool,
}

impl Pods {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    /// Starts the guard of a Pod that has been assigned an address. A member with data starts immediately.
    pub fn begin(&self, address: Ipv4Addr, cluster: &str, assignment: Assignment) {
        let mut state = self.lock();
        let known = state.data.contains(&assignment.name.0);
        let pod = Pod {
            cluster: cluster.to_owned(),
            assignment,
            admission: None,
            since: None,
            id: 0,
            is_reachable: true,
        };
        state.pods.insert(address, pod);
        if known {
            state.run(address, None);
        }
    }

    /// Stops the processes of a deleted Pod.
    pub fn stop(&self, address: Ipv4Addr) {
        let mut state = self.lock();
        if let Some(pod) = state.pods.remove(&address)
            && let Some(etcd) = state.etcds.get_mut(&pod.cluster)
        {
            etcd.stop(pod.id);
        }
    }

    /// Disconnects the Pods of these members from the operator and from their peers.
    pub fn cut_off(&self, members: &BTreeSet<String>) {
        let State { pods, etcds, .. } = &mut *self.lock();
        for pod in pods.values_mut().filter(|pod| members.contains(&pod.assignment.name.0)) {
            pod.is_reachable = false;
            etcds.get_mut(&pod.cluster).unwrap().stop(pod.id);
        }
    }

    /// Returns whether the Pod at an address responds.
    pub fn is_reachable(&self, address: Ipv4Addr) -> bool {
        self.lock().pods.get(&address).is_none_or(|pod| pod.is_reachable)
    }

    /// Discards a member's data after its PVC is deleted.
    pub fn wipe(&self, member: &str) {
        self.lock().data.remove(member);
    }

    /// Handles the guard's `GET /state`.
    pub fn guard(&self, address: Ipv4Addr) -> Option<GuardReport> {
        let state = self.lock();
        let pod = state.pods.get(&address)?;
        let listed = || state.etcds.get(&pod.cluster).is_some_and(|etcd| etcd.lists(pod.id));
        let phase = match pod.since {
            None => Phase::Waiting,
            Some(_) if listed() => Phase::Running,
            Some(_) => Phase::Refused,
        };
        let known = state.data.contains(&pod.assignment.name.0);
        let data = if known { DataReport::Present } else { DataReport::Absent };
        Some(GuardReport {
            reason: (phase != Phase::Running).then(|| "waiting to start, or removed from the cluster".into()),
            since: pod.since,
            admission: pod.admission.clone(),
            ..GuardReport::new(phase, known || pod.assignment.started, data)
        })
    }

    /// Handles the guard's `POST /start`. Returns whether etcd was started.
    pub fn start(&self, address: Ipv4Addr, body: &[u8]) -> bool {
        let Ok(Start { admission }) = serde_json::from_slice(body) else {
            return false;
        };
        let mut state = self.lock();
        let waiting = state.pods.get(&address).is_some_and(|pod| pod.since.is_none());
        if waiting {
            state.run(address, Some(admission));
        }
        waiting
    }

    /// Returns whether the member is running and its `/readyz` succeeds.
    pub fn ready(&self, address: Ipv4Addr) -> bool {
        self.with_etcd(address, |etcd, id| etcd.ready(id)).unwrap_or_default()
    }

    /// Handles `GET /members` on a peer URL.
    pub fn peer_members(&self, address: Ipv4Addr) -> Option<serde_json::Value> {
        self.with_etcd(address, |etcd, _| etcd.peer_members())
    }

    /// Handles `GET /metrics`.
    pub fn metrics(&self, address: Ipv4Addr) -> String {
        self.with_etcd(address, |etcd, id| etcd.metrics(id)).unwrap_or_default()
    }

    /// Handles a gRPC request. Returns `None` if etcd is not running in the Pod.
    pub fn call(&self, address: Ipv4Addr, path: &str, request: &[u8]) -> Option<Result<Vec<u8>, GrpcError>> {
        self.with_etcd(address, |etcd, id| etcd.handle(id, path, request))
    }

    fn with_etcd<T>(&self, address: Ipv4Addr, work: impl FnOnce(&mut Etcd, u64) -> T) -> Option<T> {
        let State { pods, etcds, .. } = &mut *self.lock();
        let pod = pods.get(&address).filter(|pod| pod.since.is_some())?;
        Some(work(etcds.get_mut(&pod.cluster)?, pod.id))
    }
}

impl State {
    /// Starts etcd in a Pod. The first start has an admission, and a restart has none.
    fn run(&mut self, address: Ipv4Addr, admission: Option<Admission>) {
        let Some(pod) = self.pods.get_mut(&address) else {
            return;
        };
        let count = u64::try_from(self.etcds.len()).unwrap() + 1;
        let etcd = self.etcds.entry(pod.cluster.clone()).or_default();
        let Assignment { name, peer_url, .. } = &pod.assignment;
        pod.id = match &admission {
            Some(admission) if admission.state == ClusterState::New => {
                let list = admission
                    .initial_cluster
                    .iter()
                    .map(|peer| (peer.name.clone(), peer.url.clone()));
                etcd.bootstrap(count << 32, &name.0, list)
            }
            _ => etcd.join(&name.0, peer_url),
        };
        pod.admission = admission;
        pod.since = Some(Timestamp::now());
        self.data.insert(name.0.clone());
    }
}
