//! The [`Platform`] implementation of the leading agent. Most operations only change the cluster state, so
//! they work while a host is down. That host's agent catches up when it returns.

#![deny(clippy::disallowed_methods)]

mod commit;

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
    sync::Arc,
};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_backup::backlog::BacklogMeter;
use quorate_etcd::OperatorCredentials;
use quorate_pki::Password;
use quorate_pki::{CaSet, Entries};
use quorate_plan::{
    Admission, Change, ClusterId, Member, MemberName, MemberTemplate, Side, SpecProblem, Step, TrialError,
    World,
    auth::{AuthStore, UserState},
    backups::{Recording, StoreCheck},
    configuration::{ConfigurationRecord, MemberConfig},
    hosts::{self, Host},
    join::Join,
    status::{ClusterStatus, MAX_AGE, unobserved, with_age},
    transport::CaId,
    version::Minor,
};
use quorate_reconciler::{Observed, Platform};
use tokio::{sync::Notify, time::Instant};

use super::{
    change_request::ChangeRequest,
    client::{Agents, CallError, ReportResult},
    election::{Election, Lease},
    observe,
    own_ca::NewCas,
    protocol::{Order, Report, Trial},
    stored_state::{AgentId, MemberEntry, Replica, StoredState},
};
use crate::{
    error::{HostsError, Result},
    supervisor::tls::UserFiles,
};

/// The leading agent steps down after this many consecutive observations in which it was unreachable at its
/// own address. Otherwise no command could reach it to set the host's new address.
const MAX_UNREACHABLE_OBSERVATIONS: u32 = 3;

/// The platform of a multi-host cluster. It lives as long as this agent leads, or for one repair without a leader.
#[derive(Debug)]
pub(super) struct HostsPlatform {
    own_id: AgentId,
    agents: Rc<Agents>,
    /// `None` until the cluster has formed, and without a leader.
    pub elected: Option<(Election, Lease)>,
    /// Whether the cluster has formed but this agent is not elected, so that it can commit nothing.
    is_leaderless: bool,
    /// Separate from the agent's own copy, which a later leader overwrites. Orders that carried that copy
    /// would pass the fencing check.
    replica: RefCell<Rc<Replica>>,
    /// Serializes changes to the cluster state.
    writing: tokio::sync::Mutex<()>,
    credentials: OperatorCredentials,
    /// The hosts from the last observation.
    observed_hosts: RefCell<Vec<Host>>,
    /// The members from the last observation.
    observed_members: RefCell<Vec<Member>>,
    user_files: RefCell<Option<UserFiles>>,
    fenced: Cell<bool>,
    /// Whether this leader has made sure that etcd has the current admin password.
    checked_password: Cell<bool>,
    /// The number of consecutive observations in which this agent was unreachable at its host's address.
    unreachable_count: Cell<u32>,
    requested: Notify,
    status: RefCell<Option<ClusterStatus>>,
    /// When the last reconcile pass ended.
    pub passed_at: Cell<Instant>,
    pub recording: Mutex<Option<Recording>>,
    pub check: Mutex<Option<StoreCheck>>,
    pub backlog: BacklogMeter,
}

impl HostsPlatform {
    pub(crate) fn new(
        own_id: AgentId,
        agents: Rc<Agents>,
        replica: Replica,
        elected: Option<(Election, Lease)>,
    ) -> Self {
        Self {
            own_id,
            agents,
            is_leaderless: elected.is_none() && replica.state.cluster.record.cluster_id.is_some(),
            elected,
            replica: RefCell::new(Rc::new(replica)),
            writing: tokio::sync::Mutex::default(),
            credentials: OperatorCredentials::default(),
            observed_hosts: RefCell::default(),
            observed_members: RefCell::default(),
            user_files: RefCell::default(),
            fenced: Cell::default(),
            checked_password: Cell::default(),
            unreachable_count: Cell::default(),
            requested: Notify::new(),
            status: RefCell::default(),
            passed_at: Cell::new(Instant::now()),
            recording: Mutex::default(),
            check: Mutex::default(),
            backlog: BacklogMeter::default(),
        }
    }

    pub(crate) fn replica(&self) -> Rc<Replica> {
        Rc::clone(&self.replica.borrow())
    }

    /// Returns the published status, as unobserved if it is too old.
    pub(crate) fn status(&self) -> Option<ClusterStatus> {
        let status = self.status.borrow().clone()?;
        let age = self.passed_at.get().elapsed();
        if age <= MAX_AGE {
            return Some(status);
        }

        let reason = with_age("the leading agent is waiting for a step to finish; check its log", age);
        Some(unobserved(Some(&status), &reason, Timestamp::now()))
    }

    /// Returns whether this agent may still act as the leader.
    pub(crate) fn is_leader(&self) -> bool {
        !self.fenced.get()
            && self.unreachable_count.get() < MAX_UNREACHABLE_OBSERVATIONS
            && self.elected.as_ref().is_none_or(|(_, lease)| lease.is_valid())
    }

    pub(crate) async fn request_change(&self, change: ChangeRequest) -> Result<StoredState> {
        self.request(|state| change.apply(state, Timestamp::now())).await
    }

    pub(crate) async fn rotate_password(&self, replaced: &str) -> Result<StoredState> {
        let agent_ca = self.agents.authority.id();
        self.change(|replica| replica.rotate_password(replaced, Password::generate(), &agent_ca))
            .await?;
        self.requested.notify_one();
        Ok(self.replica().state.clone())
    }

    pub(crate) async fn replace_cas(&self, cas: &NewCas) -> Result<StoredState> {
        self.change(|replica| replica.replace_cas(cas, Timestamp::now())).await?;
        self.requested.notify_one();
        Ok(self.replica().state.clone())
    }

    /// Sets the admin password in etcd after a rotation, and checks it once after a takeover.
    async fn apply_password(&self) -> Result<()> {
        let replica = self.replica();
        let passwords = &replica.state.extras.passwords;
        let needs_check = passwords.was_rotated() && !self.checked_password.get();
        if !passwords.is_pending && !needs_check {
            return Ok(());
        }

        let credentials = observe::credentials(&replica, &self.credentials)?;
        replica.apply_password(credentials).await?;
        self.checked_password.set(true);

        self.change(|current| {
            // The password may have been rotated again in the meantime.
            if current.password == replica.password {
                current.state.extras.passwords.is_pending = false;
            }
            Ok(())
        })
        .await
    }

    async fn change_member(&self, name: &MemberName, edit: impl FnOnce(&mut MemberEntry)) -> Result<()> {
        self.change(|replica| replica.state.member_mut(name).map(edit)).await
    }

    /// Reserves a member on the best spare host of `hosts`.
    async fn reserve_among(
        &self,
        mut hosts: Vec<Host>,
        name: &MemberName,
        serial: u64,
        template: &MemberTemplate,
    ) -> Result<()> {
        self.change(|Replica { state, .. }| {
            // All initial members are reserved from one observation, so recompute which hosts are occupied.
            for host in hosts.iter_mut().filter(|host| !host.leaving) {
                host.occupied = state.member_on(state.host(&host.name)?).is_some();
            }

            let spare = hosts::choose(&hosts).map_err(HostsError::Failed)?;
            let host = state.host(&spare.name)?.clone();
            let member = MemberEntry::new(name.clone(), host.agent, template.clone(), Timestamp::now());
            state.reserve(member, serial, &host.spec);
            Ok(())
        })
        .await
    }

    async fn change_authorities(&self, side: Side, entries: Entries) -> Result<()> {
        self.change(|replica| {
            replica.change_authorities(side, entries);
            Ok(())
        })
        .await
    }

    /// Sends an order to the agent of a member.
    async fn order(&self, name: &MemberName, order: Order) -> Result<()> {
        self.order_with_report(name, order).await.map(drop)
    }

    /// Returns the report with which the agent responds.
    async fn order_with_report(&self, name: &MemberName, order: Order) -> Result<Report> {
        let replica = self.replica();
        let placed = replica.state.placed().find(|(member, _)| member.name == *name);
        let (_, host) = placed.ok_or_else(|| HostsError::NotFound(format!("member {name} has no host")))?;

        let (report, _) = self.agents.order(host, &replica, order).await?;
        Ok(report)
    }

    /// Stores the users' files from the last pass in the cluster state, if they have changed.
    async fn store_user_files(&self) -> Result<()> {
        let Some(files) = self.user_files.take() else {
            return Ok(());
        };
        if files == self.replica().state.user_files {
            return Ok(());
        }

        self.change(|replica| {
            replica.state.user_files = files;
            Ok(())
        })
        .await
    }

    async fn repair_state_key(&self, election: &Election, lease: &Lease) -> Result<()> {
        let _writing = self.writing.lock().await;
        let signed = self.agents.authority.sign(&self.replica().state)?;

        let has_diverged = matches!(election.read().await, Ok(stored) if stored.as_ref() != Some(&signed));
        if has_diverged {
            let written = election.write(lease, &signed).await;
            self.fenced.set(written == Err(HostsError::NotLeading));
        }
        Ok(())
    }

    fn track_own_reachability(&self, state: &StoredState, reports: &[ReportResult]) {
        let is_reachable = state
            .hosts
            .iter()
            .zip(reports)
            .any(|(host, response)| host.agent == self.own_id && response.is_ok());

        if is_reachable {
            self.unreachable_count.set(0);
        } else {
            self.unreachable_count.set(self.unreachable_count.get() + 1);
        }
    }

    fn is_manual(&self, name: &MemberName) -> bool {
        self.replica()
            .state
            .members
            .iter()
            .any(|member| member.name == *name && member.manual_peer_url.is_some())
    }
}

impl Platform for &HostsPlatform {
    type Error = HostsError;

    /// Rewrites the cluster state in etcd if a client deleted or changed it. A missing quorum is not an error
    /// here, because the observation reports it.
    async fn ensure(&self) -> Result<Vec<SpecProblem>> {
        let Some((election, lease)) = &self.elected else {
            return Ok(Vec::new());
        };

        self.store_user_files().await?;

        // The lease is renewed with these credentials, so they must have a new password before etcd does.
        let replica = self.replica();
        election.follow(&replica.state, &self.own_id, observe::credentials(&replica, &self.credentials)?);
        let mut warnings = Vec::new();
        if let Err(error) = Box::pin(self.apply_password()).await {
            warnings
                .push(SpecProblem::not_applied(format!("the admin password is not set in etcd: {error}")));
        }

        self.repair_state_key(election, lease).await?;
        Ok(warnings)
    }

    /// The request for each host's report also delivers the cluster state, so a pass waits only once for a
    /// host that is down.
    async fn observe(&self) -> Result<Observed> {
        let replica = self.replica();
        let reports = if self.is_leaderless {
            self.agents.reports(&replica.state).await
        } else {
            self.agents.order_all(&replica, Order::Follow).await
        };

        let is_fenced = reports
            .iter()
            .any(|response| matches!(response, Err(CallError::Failed(HostsError::NotLeading))));
        if is_fenced {
            self.fenced.set(true);
            return Err(HostsError::NotLeading);
        }

        Box::pin(self.commit_edits(&replica.state, &reports)).await?;
        self.track_own_reachability(&replica.state, &reports);

        let credentials = observe::credentials(&replica, &self.credentials)?;
        let mut observed = observe::observed(&replica, &reports, credentials, Timestamp::now())?;
        let mut backups = observed.backups.take().unwrap_or_default();
        backups.recording.clone_from(&self.recording.lock());
        // Each host has its own credentials for the store.
        if let Some(Recording::Fails(error)) = &mut backups.recording
            && let Some(host) = replica.state.host_of(&self.own_id)
        {
            *error += &format!(" (the recorder runs on {})", host.spec.name);
        }
        observed.backups = Some(backups.checked(observed.record.cluster_id, self.check.lock().as_ref()));
        observed.backlog = self.backlog.backlog();

        self.observed_hosts.replace(observed.hosts.clone());
        self.observed_members.replace(observed.members.clone());
        Ok(observed)
    }

    /// Also records the template that each member runs with, because a leader may have stopped between
    /// sending an order and recording it.
    async fn record_starts(&self, members: &[MemberName]) -> Result<()> {
        self.change(|replica| {
            let observed_members = self.observed_members.borrow();
            for observed in observed_members.iter().filter(|observed| members.contains(&observed.name)) {
                let member = replica.state.member_mut(&observed.name)?;
                member.started = true;
                member.template = observed.template();
            }
            Ok(())
        })
        .await
    }

    async fn reserve(
        &self,
        name: &MemberName,
        serial: u64,
        template: &MemberConfig,
        _: Option<&Admission>,
    ) -> Result<()> {
        let hosts = self.observed_hosts.borrow().clone();
        self.reserve_among(hosts, name, serial, template).await
    }

    async fn reserve_successor(
        &self,
        name: &MemberName,
        serial: u64,
        template: &MemberConfig,
        predecessor: &Member,
    ) -> Result<()> {
        let hosts = hosts::vacating(&self.observed_hosts.borrow(), &predecessor.node);
        self.reserve_among(hosts, name, serial, template).await
    }

    /// Always fails, because this platform never observes volumes of a previous cluster.
    async fn adopt(&self, name: &MemberName, _: bool, _: &MemberConfig) -> Result<()> {
        Err(HostsError::NotFound(format!("volume {name} does not exist")))
    }

    async fn admit(&self, name: &MemberName, admission: &Admission) -> Result<()> {
        self.change_member(name, |member| {
            // A learner's timeout starts at admission, however long it waited for its ports.
            if member.admission.is_none() {
                member.created = Timestamp::now();
            }
            member.admission = Some(admission.clone());
        })
        .await
    }

    async fn start(&self, name: &MemberName, _: bool) -> Result<()> {
        self.order(name, Order::Start(name.clone())).await
    }

    async fn prepare(&self, member: &Member, change: &Change) -> std::result::Result<(), TrialError> {
        let (Change::Restart(config) | Change::Replace(config)) = change;
        let template = MemberTemplate::clone(config);
        let trial = match change {
            Change::Restart(_) if self.is_manual(&member.name) => Trial::Successor(template, 0),
            Change::Restart(_) => Trial::Restart(member.name.clone(), template),
            Change::Replace(_) => {
                let db_size = member.report.as_ref().map_or(0, |report| report.db_size.unsigned_abs());
                Trial::Successor(template, db_size)
            }
        };

        let report = self
            .order_with_report(&member.name, Order::Try(Box::new(trial)))
            .await
            .map_err(|error| error.to_trial_error(&member.node))?;
        if report.has_skipped_trial {
            return Err(TrialError::Skipped);
        }

        Ok(())
    }

    async fn stop(&self, name: &MemberName) -> Result<()> {
        self.order(name, Order::Restart(name.clone())).await?;
        self.change_member(name, |member| member.restart = false).await
    }

    async fn recreate(&self, name: &MemberName, config: &MemberConfig) -> Result<()> {
        let template = MemberTemplate::clone(config);

        // The member stays drained until it serves with the new template. This is recorded first, because a
        // rolling update uses it to identify the member that it changed.
        self.change_member(name, |member| _ = member.draining.get_or_insert_with(Timestamp::now))
            .await?;
        self.order(name, Order::Recreate(name.clone(), Box::new(template.clone())))
            .await?;

        self.change_member(name, |member| {
            member.template = template.clone();
            member.restart = false;
        })
        .await
    }

    async fn snapshot(&self, name: &MemberName, to: Minor) -> Result<()> {
        self.order(name, Order::Snapshot(name.clone(), to)).await
    }

    async fn add_authority(&self, side: Side) -> Result<()> {
        self.change(|replica| replica.add_authority(side, Timestamp::now())).await
    }

    async fn use_authority(&self, side: Side, id: &CaId) -> Result<()> {
        for member in self.replica().state.members.iter().filter(|member| member.started) {
            let trial = Trial::Ca(side, id.clone());
            self.order(&member.name, Order::Try(Box::new(trial))).await?;
        }

        self.change_authorities(side, CaSet::appointing(id)).await
    }

    fn rejects_authority(error: &HostsError) -> bool {
        matches!(error, HostsError::Refused(_))
    }

    async fn drop_authority(&self, side: Side, id: &CaId) -> Result<()> {
        self.change_authorities(side, CaSet::without(id)).await
    }

    async fn drain(&self, name: &MemberName, draining: bool) -> Result<()> {
        let now = Timestamp::now();
        self.change_member(name, |member| {
            if draining {
                member.draining = Some(now);
            } else {
                member.draining = None;
                member.returned = Some(now);
            }
        })
        .await
    }

    /// Removes the member from the cluster state. Its agent then moves the data aside.
    async fn discard(&self, name: &MemberName) -> Result<()> {
        self.change(|Replica { state, .. }| {
            state.members.retain(|member| member.name != *name);
            state.drop_removed_hosts();
            Ok(())
        })
        .await
    }

    async fn record_formed(&self, cluster_id: ClusterId) -> Result<()> {
        self.change(|Replica { state, .. }| {
            state.cluster.record.cluster_id = Some(cluster_id);
            for member in &mut state.members {
                member.started = true;
            }
            Ok(())
        })
        .await
    }

    async fn record_configurations(&self, configurations: &ConfigurationRecord) -> Result<()> {
        self.change(|replica| {
            replica.state.cluster.configurations.clone_from(configurations);
            Ok(())
        })
        .await
    }

    async fn record_join(&self, join: &Join) -> Result<()> {
        self.change(|Replica { state, .. }| {
            state.cluster.record.join = Some(Box::new(join.clone()));
            Ok(())
        })
        .await
    }

    async fn confirm(&self, _: &Step) -> Result<()> {
        let Some((election, lease)) = &self.elected else {
            return Ok(());
        };

        if lease.is_fallback() {
            Box::pin(self.replicate(&self.replica())).await?;
        }
        election.confirm(lease).await
    }

    /// Does nothing. Clients connect to members by host address, and the status lists the endpoints to use.
    async fn serve(&self, _: &[MemberName], _: &[MemberName]) -> Result<()> {
        Ok(())
    }

    /// The next pass stores the users in the cluster state, and the agents then write the files.
    fn distribute_credentials(&self, store: &Arc<AuthStore>, world: &World) {
        let state = &self.replica().state;
        let has_credentials = |user: &str| state.user_files.users.get(user) == Some(&UserState::Ready);
        self.user_files
            .replace(Some(UserFiles::new(store, world, state.logins().clone(), has_credentials)));
    }

    /// Keeps the status in memory, where commands query it. Storing it in etcd would cost a write on every
    /// pass.
    async fn publish(&self, status: &ClusterStatus) -> Result<()> {
        self.status.replace(Some(status.clone()));
        Ok(())
    }

    async fn changed(&self) {
        self.requested.notified().await;
    }
}
