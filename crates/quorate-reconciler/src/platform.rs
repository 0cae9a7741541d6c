//! The interface between the reconciler and a platform: local mode, several hosts or Kubernetes.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    future::Future,
    sync::Arc,
};

use quorate_etcd::{Credentials, Endpoint, IdleStream, MemberClient};
use quorate_pki::Password;
use quorate_plan::{
    Admission, Change, ClusterId, ConfigurationRecord, Desired, Member, MemberConfig, MemberName, PeerDomain,
    PlatformKind, ProblemKind, Record, Side, Sides, Snapshot, SpecProblem, Step, Successor, TrialError,
    World,
    auth::AuthStore,
    backlog::Backlog,
    backups::Backups,
    certificates::Certificates,
    hosts::Host,
    join::Join,
    restore::Withdrawal,
    status::{ClusterStatus, OptionalPart},
    transport::CaId,
    version::Minor,
};

/// A platform's observation of one cluster. The reconciler adds the members' own reports.
#[derive(Debug, Clone)]
pub struct Observed {
    /// The name of the cluster.
    pub cluster: String,
    /// Distinguishes the cluster from others with the same name.
    pub uid: String,
    /// Where the members run.
    pub platform: PlatformKind,
    /// The generation of the spec, which increases with each edit.
    pub generation: Option<i64>,
    /// The validated spec.
    pub desired: Desired,
    /// The persisted facts that cannot be observed again.
    pub record: Record,
    /// What [`Platform::record_configurations`] has stored, or else the default.
    pub configurations: ConfigurationRecord,
    /// The members that exist.
    pub members: Vec<Member>,
    /// The state of the peer and client certificates.
    pub certificates: Sides<Certificates>,
    /// See [`World::user_cas`].
    pub user_cas: BTreeSet<CaId>,
    /// The snapshots taken before changes of the minor version.
    pub snapshots: Vec<Snapshot>,
    /// See [`World::orphaned_volumes`].
    pub orphaned_volumes: Vec<MemberName>,
    /// See [`World::plaintext_volumes`].
    pub plaintext_volumes: BTreeSet<MemberName>,
    /// See [`World::lacks_service`].
    pub lacks_service: bool,
    /// See [`World::pod_refusal`].
    pub pod_refusal: Option<ProblemKind>,
    /// The cluster that will replace this cluster with different data.
    pub successor: Option<Successor>,
    /// The state of the backups, or `None` if the platform does not know it yet.
    pub backups: Option<Backups>,
    /// The backlog of the change log, for the metrics.
    pub backlog: Option<Backlog>,
    /// The current failures of optional parts, each with its message.
    pub optional_failures: Vec<(OptionalPart, String)>,
    /// A description of the restored data, if the cluster was restored.
    pub restored: Option<String>,
    /// Whether that restore replaced members that were all [exposed](quorate_plan::server_only::is_exposed). The
    /// restored cluster then gets `serverOnly` back.
    pub replaced_exposed_members: bool,
    /// The domain that gives a member its addresses before the member is created. `None` if addresses are
    /// assigned at creation.
    pub domain: Option<PeerDomain>,
    /// See [`World::hosts`].
    pub hosts: Vec<Host>,
    /// The credentials for connecting to the members.
    pub credentials: Credentials,
    /// The passwords that users bring themselves, as far as they can be read.
    pub user_passwords: BTreeMap<String, Password>,
    /// The URLs of each member.
    pub endpoints: BTreeMap<MemberName, Endpoint>,
    /// The members that the platform already knows to be ready. On Kubernetes, the kubelet polls `/readyz`.
    pub ready_by_kubelet: BTreeSet<MemberName>,
    /// The members whose first start is not recorded yet.
    pub first_starts: Vec<MemberName>,
}

impl Observed {
    /// Returns the observation of a cluster that has no members and no stored state yet.
    pub fn new(platform: PlatformKind, cluster: String, uid: String, desired: Desired) -> Self {
        Self {
            cluster,
            uid,
            platform,
            desired,
            generation: None,
            record: Record::default(),
            configurations: ConfigurationRecord::default(),
            members: Vec::new(),
            certificates: Sides::default(),
            user_cas: BTreeSet::new(),
            snapshots: Vec::new(),
            orphaned_volumes: Vec::new(),
            plaintext_volumes: BTreeSet::new(),
            lacks_service: false,
            pod_refusal: None,
            successor: None,
            backups: None,
            backlog: None,
            optional_failures: Vec::new(),
            restored: None,
            replaced_exposed_members: false,
            domain: None,
            hosts: Vec::new(),
            credentials: Credentials::default(),
            user_passwords: BTreeMap::new(),
            endpoints: BTreeMap::new(),
            ready_by_kubelet: BTreeSet::new(),
            first_starts: Vec::new(),
        }
    }
}

/// The operations that the reconciler needs from a platform.
///
/// An operation is complete when its future resolves. Each must be safe to repeat after a crash.
pub trait Platform {
    /// The error of an operation. Its message is shown to users.
    type Error: Error + Send + Sync + 'static;

    /// Creates or repairs the cluster-wide resources, such as Services, and the members' resources other than
    /// etcd. Nothing in this stage may keep a member from serving. Returns the parts of the
    /// spec that could not be applied.
    fn ensure(&self) -> impl Future<Output = Result<Vec<SpecProblem>, Self::Error>>;
    /// Sets whether [`Self::ensure`] and [`Self::observe`] may rely on what an earlier pass has read, and returns whether
    /// they will. No step is based on such an observation.
    fn reuse_reads(&self, _is_allowed: bool) -> impl Future<Output = bool> {
        async { false }
    }
    /// Reads the state of the cluster without changing it.
    fn observe(&self) -> impl Future<Output = Result<Observed, Self::Error>>;
    /// Records the first start of members. From then on, an empty volume means that data was lost.
    fn record_starts(&self, members: &[MemberName]) -> impl Future<Output = Result<(), Self::Error>>;
    /// Stores the record where it survives the reconciler and the quorum.
    fn record_configurations(
        &self,
        record: &ConfigurationRecord,
    ) -> impl Future<Output = Result<(), Self::Error>>;
    /// Persists `serial`, then allocates the resources of a new member.
    fn reserve(
        &self,
        name: &MemberName,
        serial: u64,
        config: &MemberConfig,
        admission: Option<&Admission>,
    ) -> impl Future<Output = Result<(), Self::Error>>;
    /// Like [`Self::reserve`], for a member that is going to replace `predecessor`. It is placed as if that member
    /// were gone, so that the members stay spread over the zones.
    fn reserve_successor(
        &self,
        name: &MemberName,
        serial: u64,
        config: &MemberConfig,
        _predecessor: &Member,
    ) -> impl Future<Output = Result<(), Self::Error>> {
        self.reserve(name, serial, config, None)
    }
    /// Creates a member on a volume left by a former cluster with this name. `is_sole_volume` is set if no other
    /// volume is left.
    fn adopt(
        &self,
        name: &MemberName,
        is_sole_volume: bool,
        config: &MemberConfig,
    ) -> impl Future<Output = Result<(), Self::Error>>;
    /// Records the bootstrap settings with which a member joins the cluster.
    fn admit(
        &self,
        name: &MemberName,
        admission: &Admission,
    ) -> impl Future<Output = Result<(), Self::Error>>;
    /// Starts a member's process. `check` allows etcd's initial corruption check. Must fail if the member
    /// has lost its data.
    fn start(&self, name: &MemberName, check: bool) -> impl Future<Output = Result<(), Self::Error>>;
    /// Puts in place what `change` needs, and tries the change as far as possible without disturbing the running
    /// `member`. After an error, the member keeps serving and the status quotes the error. The change may never
    /// happen, so the member must stay able to restart as it is.
    fn prepare(&self, member: &Member, change: &Change) -> impl Future<Output = Result<(), TrialError>>;
    /// Stops a member's process and keeps its data.
    fn stop(&self, name: &MemberName) -> impl Future<Output = Result<(), Self::Error>>;
    /// Recreates a member from another configuration and keeps its data. A running process is stopped.
    fn recreate(
        &self,
        name: &MemberName,
        config: &MemberConfig,
    ) -> impl Future<Output = Result<(), Self::Error>>;
    /// Applies the change that [`Member::in_place`] reports as due. A platform that reports none needs no
    /// implementation.
    fn update_in_place(&self, _name: &MemberName) -> impl Future<Output = Result<(), Self::Error>> {
        async { Ok(()) }
    }
    /// Starts saving a snapshot from a member. Later observations report the result.
    fn snapshot(&self, name: &MemberName, to: Minor) -> impl Future<Output = Result<(), Self::Error>>;
    /// Reopens a stream of the follower `name`, through a caller that the follower's peer port accepts.
    fn reopen_stream(
        &self,
        _name: &MemberName,
        client: &MemberClient,
        stream: IdleStream,
    ) -> impl Future<Output = Result<(), Box<dyn Error + Send + Sync>>> {
        async move { Ok(stream.reopen(client).await?) }
    }
    /// Creates a CA for the cluster. The first CA of `side` signs immediately. An additional CA is only
    /// trusted at first, and there is at most one such CA.
    fn add_authority(&self, side: Side) -> impl Future<Output = Result<(), Self::Error>>;
    /// Makes a CA the signer of new certificates.
    fn use_authority(&self, side: Side, id: &CaId) -> impl Future<Output = Result<(), Self::Error>>;
    /// Returns whether an error of [`Self::use_authority`] says that etcd has rejected a certificate from that CA.
    fn rejects_authority(_error: &Self::Error) -> bool {
        false
    }
    /// Removes a CA that is not the signer.
    fn drop_authority(&self, side: Side, id: &CaId) -> impl Future<Output = Result<(), Self::Error>>;
    /// Records whether clients are being drained from a member.
    fn drain(&self, name: &MemberName, draining: bool) -> impl Future<Output = Result<(), Self::Error>>;
    /// Stops a member and deletes it with its data. If a successor replaces the cluster, the data is moved
    /// aside instead, so that it can be recovered.
    fn discard(&self, name: &MemberName) -> impl Future<Output = Result<(), Self::Error>>;
    /// Records that the cluster has formed.
    fn record_formed(&self, cluster_id: ClusterId) -> impl Future<Output = Result<(), Self::Error>>;
    /// Withdraws the request behind [`Observed::successor`], and keeps the reason for the command that made it.
    /// A platform that never reports a successor needs no implementation.
    fn withdraw_restore(&self, _withdrawal: &Withdrawal) -> impl Future<Output = Result<(), Self::Error>> {
        async { Ok(()) }
    }
    /// Records the progress of a migration.
    fn record_join(&self, join: &Join) -> impl Future<Output = Result<(), Self::Error>>;
    /// Verifies with an uncached, consistent read that the member to be removed or deleted still matches the
    /// last observation.
    fn confirm(&self, step: &Step) -> impl Future<Output = Result<(), Self::Error>>;
    /// Returns the generation of the spec, if the platform knows it even when it cannot observe the cluster.
    fn generation(&self) -> Option<i64> {
        None
    }

    /// Returns what the error of a failed pass proves about the spec.
    fn classify(_error: &Self::Error) -> ProblemKind {
        ProblemKind::NotApplied
    }

    /// Returns whether a step failed only because an object has changed since it was observed.
    fn is_stale(_error: &Self::Error) -> bool {
        false
    }
    /// Routes clients to the members in `open`, and away from the members in `closed`.
    fn serve(
        &self,
        open: &[MemberName],
        closed: &[MemberName],
    ) -> impl Future<Output = Result<(), Self::Error>>;
    /// Routes clients to the recreated members among the last known `voters`. Called instead of [`Self::serve`]
    /// while the cluster cannot be observed, so that restarts do not leave clients without members.
    fn keep_serving(&self, _voters: &[MemberName]) -> impl Future<Output = Result<(), Self::Error>> {
        async { Ok(()) }
    }
    /// Issues certificates to the desired users that exist in etcd. A failure must not block the
    /// reconciliation of members.
    fn distribute_credentials(&self, store: &Arc<AuthStore>, world: &World);
    /// Adds to the status what only the platform knows.
    fn complete_status(&self, _world: &World, _status: &mut ClusterStatus) -> impl Future<Output = ()> {
        async {}
    }
    /// Receives the result of each pass after its last step. `status` is published already, or is published next.
    /// A failure must not block the reconciliation of members.
    fn end_pass(&self, _world: &World, _status: &ClusterStatus) -> impl Future<Output = ()> {
        async {}
    }
    /// Publishes the status of the cluster.
    fn publish(&self, status: &ClusterStatus) -> impl Future<Output = Result<(), Self::Error>>;
    /// Resolves when something has changed since the last observation. Spurious wakeups are allowed.
    fn changed(&self) -> impl Future<Output = ()>;
}
