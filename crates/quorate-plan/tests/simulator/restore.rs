//! Simulates restores and recoveries of a cluster that keeps suffering faults.
//!
//! A request is carried out either by the reconciler, as on Kubernetes, or by a command, as in local mode and on
//! hosts. The spec and the environment change meanwhile, so the new member's configuration may fail. A random run ends
//! when the new member has taken over, since the cluster then grows by an ordinary scale-out.

use quorate_plan::{
    self as plan, Admission, Blocker, ClusterId, ClusterState, Contents, Data, EtcdVersion, Member,
    MemberConfig, MemberId, MemberName, Membership, Peer, PeerDomain, PlatformKind, Process, Report, Sides,
    Step, Successor, World, configuration,
    restore::{self, Next, Withdrawal},
    version::Minor,
};
use quorate_test_tag::tag;

use crate::{
    availability::{DEADLINE, SERVED_IN_TIME},
    configuration::parse_pod,
    environment::unschedulable,
    invariants::{Violation, majority_lost, require},
    messages,
    model::{Model, at, bad_options, good_options, is_bad},
    pods,
    security::{self, NEVER_WEAKENS},
    seeds::{self, assert_covered, run_seeds},
};

const USABLE_FIRST: &str = "nothing that serves is stopped before the new data is usable";
const NO_NEEDLESS_RECOVERY: &str = "no recovery while a quorum has its data";
const REVERSIBLE: &str = "a canceled or failed request changes nothing, or the status names the way back";
const WITHDRAWN: &str = "a refused restore is withdrawn, and leaves no member behind";
const COMPLETES: &str = "a request with usable data completes when faults stop";

/// The passes with faults, and the further passes within which a request must end.
const FAULTY_PASSES: u32 = 40;
const MAX_PASSES: u32 = 200;

/// A deliberate flaw in what the planner is shown, which an invariant must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flaw {
    /// The new member is reported as serving before it has loaded the data.
    ReadyEarly,
    /// A member that does not respond is reported as having lost its data.
    SilenceIsLoss,
    /// The volumes that were set aside are not reported.
    ForgetsVolumes,
    /// The TLS mode is derived from the members that respond, and the others are forgotten.
    TlsFromMembers,
}

/// The true state of a request.
struct Request {
    /// The member to recover from, or `None` for a restore from a backup.
    survivor: Option<MemberName>,
    /// Whether the source holds usable data.
    usable: bool,
    /// The oldest minor version that can open the data.
    written_by: Option<Minor>,
    new: Option<NewMember>,
    /// The members that the request has removed.
    set_aside: Vec<MemberName>,
}

impl Request {
    fn new(model: &Model, survivor: Option<MemberName>, usable: bool) -> Self {
        let written_by = match survivor.as_ref().and_then(|name| model.index(name)) {
            Some(index) => model.members[index].form.written_by(),
            None => model.etcd.as_ref().and_then(|etcd| etcd.versions.cluster),
        };
        Self { survivor, usable, written_by, new: None, set_aside: Vec::new() }
    }

    fn can_open_with(&self, version: EtcdVersion) -> bool {
        self.written_by <= Some(version.minor())
    }
}

struct NewMember {
    name: MemberName,
    config: MemberConfig,
    created: i64,
    is_pending: bool,
    admission: Option<Admission>,
    started: bool,
    loaded: bool,
}

struct Run<'m> {
    model: &'m mut Model,
    request: Request,
    flaw: Option<Flaw>,
}

impl<'m> Run<'m> {
    /// Runs a cluster through some faults, and makes a request. Returns `None` if the cluster has not formed.
    fn begin(model: &'m mut Model, flaw: Option<Flaw>) -> Result<Option<Self>, Violation> {
        for _ in 0..model.rng.between(15, 50) {
            Self::inject_fault(model)?;
            model.pass(None)?;
        }
        if model.formed.is_none() || model.members.is_empty() {
            return Ok(None);
        }
        // Any number of members goes down, and some of them lose their data.
        let (down, wiped) = (model.rng.below(1000), model.rng.below(1200));
        for index in 0..model.members.len() {
            if model.rng.per_mille(down) {
                model.members[index].has_data &= !model.rng.per_mille(wiped);
                model.members[index].exit(model.now, "killed");
            }
        }
        let member = model.members[model.rng.below(model.members.len())].name.clone();
        let (survivor, usable) = (model.rng.per_mille(600).then_some(member), model.rng.per_mille(700));
        let request = Request::new(model, survivor, usable);
        Ok(Some(Self { model, request, flaw }))
    }

    fn inject_fault(model: &mut Model) -> Result<(), Violation> {
        let pause = model.rng.between(50, 1500);
        model.pass_time(pause)?;
        model.heal();
        if model.faulty && model.rng.per_mille(100) {
            model.fault();
        }
        model.renew_leaves();
        Ok(())
    }

    /// Edits the configuration, for better or worse. Ordinary faults stop when the last member is gone.
    fn edit_spec(&mut self) {
        match self.model.rng.below(4) {
            0 => self.model.desired.options = bad_options(),
            1 if self.model.supervised => self.model.edit_template(),
            _ => self.model.desired.options = good_options(self.model.rng.below(3) as i64),
        }
        let is_bad = is_bad(&self.model.desired.options);
        self.model
            .trace_event(|| format!("edit: the options are {}", if is_bad { "bad" } else { "good" }));
    }

    fn is_serving(&self) -> bool {
        self.model
            .etcd
            .as_ref()
            .is_some_and(|etcd| etcd.serving(&self.model.members).is_some())
    }

    /// Returns the observed state, without the request.
    fn observe(&mut self) -> Result<World, Violation> {
        let (mut world, _) = self.model.query()?;
        // In local mode, the command reads the member list from the databases of stopped members.
        if let Membership::Unknown { unconfirmed_members, .. } = &mut world.membership
            && world.platform == PlatformKind::Local
        {
            *unconfirmed_members = self.model.stored_members();
        }

        if self.flaw == Some(Flaw::SilenceIsLoss) {
            let unreachable = world.members.iter_mut().filter(|member| member.report.is_none());
            unreachable.for_each(|member| member.data.contents = Contents::Absent);
        }
        if self.flaw != Some(Flaw::ForgetsVolumes) {
            world.orphaned_volumes.clone_from(&self.request.set_aside);
        }
        let is_unresponsive = world.members.iter().all(|member| member.report.is_none());
        if self.flaw == Some(Flaw::TlsFromMembers) && is_unresponsive {
            world.members.clear();
            world.desired.tls = Sides::default();
        }
        Ok(world)
    }

    /// Returns the process and the blocker of a new member that its configuration keeps from loading the data.
    fn obstacle(&self, new: &NewMember) -> Option<(Process, Option<Blocker>)> {
        let environment = &self.model.environment;
        let (template, _) = parse_pod(new.config.pod());
        let blocked = |reason: &str| Process::Blocked { reason: reason.into(), at: at(new.created) };

        if new.is_pending {
            return Some((unschedulable(new.created), Some(Blocker::Unschedulable)));
        }
        if pods::is_bad(template) {
            return Some((blocked("its Pod is not ready"), None));
        }
        if !new.started || new.loaded || self.is_refused() {
            return None;
        }
        if !self.request.can_open_with(new.config.version) {
            return Some((blocked("the data was written by a newer etcd"), None));
        }
        if !environment.can_run_options(&new.config.options) {
            let log_tail = "flag provided but not defined".into();
            let failures = 1 + ((self.model.now - new.created) / 2_000).max(1).ilog2();
            return Some((Process::Exited { at: at(self.model.now), failures, log_tail }, None));
        }
        None
    }

    fn is_obstructed(&self) -> bool {
        self.request.new.as_ref().is_some_and(|new| self.obstacle(new).is_some())
    }

    fn can_spec_run(&self) -> bool {
        self.model.can_spec_run() && self.request.can_open_with(self.model.desired.version)
    }

    fn new_member(&self) -> Option<Member> {
        let new = self.request.new.as_ref()?;
        let ready = new.loaded || (new.started && self.flaw == Some(Flaw::ReadyEarly));
        let now = at(self.model.now);
        let refusal = (new.started && self.is_refused()).then(|| "the store has no backup".to_owned());
        let (process, blocker) = match (self.obstacle(new), refusal) {
            (Some(obstacle), _) => obstacle,
            (None, Some(reason)) => {
                (Process::Blocked { reason: reason.clone(), at: now }, Some(Blocker::RestoreRefused(reason)))
            }
            (None, None) if new.started => (Process::Running { since: now }, None),
            (None, None) => (Process::NotStarted, None),
        };
        let data = Data::known(ready, ready);
        Some(Member {
            admission: new.admission.clone(),
            supervised: true,
            supervisor_responded: new.started,
            pod: new.config.pod().cloned(),
            blocker,
            report: ready.then(leader_of_new_cluster),
            ..Member::new(new.name.clone(), new.config.template().clone(), at(new.created), process, data)
        })
    }

    /// Checks that the request may remove the existing members at this moment.
    fn check_removal(&self, loaded: bool, serving: bool) -> Result<(), Violation> {
        let request = || format!("recovery from {:?}", self.request.survivor);
        require(loaded || !serving, USABLE_FIRST, request)?;
        require(self.request.survivor.is_none() || majority_lost(self.model), NO_NEEDLESS_RECOVERY, request)
    }

    /// Carries the request out in a command, which may be killed at any stage.
    fn by_command(&mut self) -> Result<&'static str, Violation> {
        let mut loaded = false;
        loop {
            let world = self.observe()?;
            let observed = loaded || self.flaw == Some(Flaw::ReadyEarly);
            match restore::next(self.request.survivor.is_some().then_some(&world), observed) {
                Err(_) => return Ok("command: refused"),
                Ok(Next::Switch) => {
                    return self.check_removal(loaded, self.is_serving()).map(|()| "command: done");
                }
                Ok(Next::Load) if !self.request.usable || self.model.rng.per_mille(100) => {
                    return Ok("command: failed");
                }
                Ok(Next::Load) if self.choose_first_member(&world)?.is_none() => {
                    return Ok("command: failed");
                }
                Ok(Next::Load) => loaded = true,
            }
            for _ in 0..self.model.rng.below(10) {
                Self::inject_fault(self.model)?;
            }
        }
    }

    /// Returns the configuration with which a command loads the data, or `None` if that fails.
    fn choose_first_member(&self, world: &World) -> Result<Option<MemberConfig>, Violation> {
        let transport = self
            .model
            .members
            .first()
            .map(|member| member.transport.clone())
            .unwrap_or_default();
        let configs = configuration::for_restore(world, transport);

        // A trial has empty data, so it cannot show that a version is too old.
        let tried = configs
            .iter()
            .find(|config| self.model.environment.can_run_options(&config.options));
        let chosen = tried.filter(|config| self.request.can_open_with(config.version));
        require(chosen.is_some() || !self.can_spec_run(), COMPLETES, || {
            format!("the data needs {:?}, and the command tries {configs:?}", self.request.written_by)
        })?;
        Ok(chosen.cloned())
    }

    /// Carries the request out in reconcile passes, until it is done, refused or canceled.
    fn by_reconciler(&mut self) -> Result<&'static str, Violation> {
        let cancel_at = self.model.rng.per_mille(300).then(|| self.model.rng.between(1, 8));
        for pass in 0..FAULTY_PASSES + MAX_PASSES {
            if pass == FAULTY_PASSES {
                self.model.clear_faults();
            }
            Self::inject_fault(self.model)?;
            if self.model.faulty && self.model.rng.per_mille(100) {
                self.edit_spec();
            }
            self.load();
            if cancel_at == Some(pass.into()) {
                return self.check_reversible(true).map(|()| "reconciler: canceled");
            }
            if let Some(end) = self.reconcile()? {
                return Ok(end);
            }
        }
        require(!self.can_load() || !self.can_spec_run(), COMPLETES, || {
            format!("recovery from {:?}", self.request.survivor)
        })?;
        require(!self.is_refused() || self.model.members.is_empty(), WITHDRAWN, || {
            "the request stays".into()
        })?;
        self.check_reversible(false).map(|()| "reconciler: failed")
    }

    fn observe_request(&mut self) -> Result<World, Violation> {
        let mut world = self.observe()?;
        let is_source = |member: &Member| Some(&member.name) == self.request.survivor.as_ref();
        let waits_for_volume =
            world.members.iter().any(|member| is_source(member) && !member.data.is_absent());
        world.successor = Some(Successor { member: self.new_member(), waits_for_volume });
        // The model assigns addresses when it creates a member, so only the new member gets them in advance.
        if self.request.new.is_none() {
            (world.platform, world.domain) =
                (PlatformKind::Kubernetes, Some(PeerDomain("demo-peers.test".into())));
            world.desired.restores = true;
        }
        Ok(world)
    }

    /// A member's volume can be read only after the request has set it aside.
    fn can_load(&self) -> bool {
        let Request { survivor, usable, set_aside, .. } = &self.request;
        *usable && survivor.as_ref().is_none_or(|name| set_aside.contains(name))
    }

    fn is_refused(&self) -> bool {
        !self.request.usable && self.request.survivor.is_none()
    }

    fn load(&mut self) {
        if let Some(new) = self.request.new.as_mut().filter(|new| new.is_pending) {
            let (template, _) = parse_pod(new.config.pod());
            new.is_pending = !self.model.environment.find_node(template, self.model.next_uid, self.model.now);
        }

        let finishes = self.can_load() && !self.is_obstructed() && self.model.rng.per_mille(400);
        if let Some(new) = &mut self.request.new {
            new.loaded |= new.started && finishes;
        }
    }

    /// Runs one pass, which may crash before any step. Returns how the request ended, if it did.
    fn reconcile(&mut self) -> Result<Option<&'static str>, Violation> {
        let mut world = self.observe_request()?;
        let ruling = self.model.decide(&mut world);
        self.model.configurations.record.clone_from(&world.configurations);
        self.model.trace_event(|| format!("decided: {}", ruling.decision.reason()));
        if self.model.checks_messages {
            messages::check(&world, at(self.model.now))?;
        }

        let serving = self.is_serving();
        let is_own = ruling
            .rule
            .is_some_and(|rule| ["replace-data", "withdraw-restore"].contains(&rule.name));
        let loaded = self.request.new.as_ref().is_some_and(|new| new.loaded);
        for step in ruling.decision.steps() {
            if self.model.faulty && self.model.rng.per_mille(150) {
                break;
            }
            match step {
                _ if !is_own => {
                    if self.model.execute(step)?.is_err() {
                        break;
                    }
                }
                Step::Reserve { name, serial, config, admission, .. } => {
                    self.model.record.serial = *serial;
                    self.model.security.successor = Some(config.transport.clone());
                    self.request.new = Some(NewMember {
                        name: name.clone(),
                        config: MemberConfig::clone(config),
                        created: self.model.now,
                        is_pending: self.model.environment.lacks_nodes(parse_pod(config.pod()).0),
                        admission: admission.clone(),
                        started: false,
                        loaded: false,
                    });
                }
                Step::Start { .. } if self.is_obstructed() => break,
                Step::Start { .. } => self.request.new.as_mut().unwrap().started = true,
                Step::Discard { name } if self.request.new.as_ref().is_some_and(|new| new.name == *name) => {
                    self.request.new = None;
                    self.model.security.successor = None;
                }
                Step::WithdrawRestore(Withdrawal::Recovery(_)) => {
                    return self.check_reversible(true).map(|()| Some("reconciler: refused"));
                }
                Step::WithdrawRestore(Withdrawal::Source(_)) => {
                    let is_unchanged = self.request.new.is_none() && self.request.set_aside.is_empty();
                    require(is_unchanged, WITHDRAWN, || "the request has changed the members".into())?;
                    return Ok(Some("reconciler: withdrawn"));
                }
                Step::Discard { name } => {
                    if self.request.set_aside.is_empty() {
                        self.check_removal(loaded, serving)?;
                    }
                    self.model.members.retain(|member| member.name != *name);
                    self.request.set_aside.push(name.clone());
                }
                Step::RecordFormed { .. } => {
                    let alone = loaded && self.model.members.is_empty();
                    return require(alone, USABLE_FIRST, || "the switch is incomplete".into())
                        .map(|()| Some("reconciler: done"));
                }
                other => panic!("a restore does not need {other:?}"),
            }
            security::check(self.model)?;
        }
        Ok(None)
    }

    /// Reconciles for up to `duration` milliseconds, not counting the wait for a node that is on its way. Returns whether
    /// the new member has taken over.
    fn reconcile_for(&mut self, duration: i64) -> Result<bool, Violation> {
        let mut left = duration;
        while left > 0 {
            let before = self.model.now;
            Self::inject_fault(self.model)?;
            if !self.model.environment.is_adding_node(self.model.template, self.model.now) {
                left -= self.model.now - before;
            }

            self.load();
            if let Some(result) = self.reconcile()? {
                return require(result.ends_with("done"), COMPLETES, || result.into()).map(|()| true);
            }
        }
        Ok(false)
    }

    /// Checks the status after a request has stopped making progress. Once it is `withdrawn`, its new member is
    /// observed like any other member.
    fn check_reversible(&mut self, withdrawn: bool) -> Result<(), Violation> {
        self.model.clear_faults();
        let mut world = if withdrawn {
            self.observe()?
        } else {
            self.observe_request()?
        };
        world.members.extend(self.new_member().filter(|_| withdrawn));
        if self.request.set_aside.is_empty() || !majority_lost(self.model) {
            return Ok(());
        }
        let Membership::Unknown { .. } = world.membership else {
            return Ok(());
        };
        self.model.coverage.hit("the way back was needed");
        let now = at(self.model.now);
        let status = plan::status::describe(&world, &plan::decide(&world, now), None, None, now);
        let named = status
            .conditions
            .iter()
            .any(|condition| condition.message.contains("quorate restore --claim"));
        require(named, REVERSIBLE, || format!("{:#?}", status.conditions))
    }
}

fn leader_of_new_cluster() -> Report {
    Report {
        id: MemberId(2),
        cluster_id: ClusterId(2),
        leader: Some(MemberId(2)),
        term: 1,
        learner: false,
        raft_index: 1,
        applied_index: 1,
        db_size: 1,
        db_size_in_use: 1,
        version: String::new(),
        storage: None,
        downgrade: None,
        cluster_version: None,
        raft_snapshots: None,
        revision: 1,
        alarms: Vec::new(),
        ready: true,
    }
}

fn run(model: &mut Model, flaw: Option<Flaw>) -> Result<(), Violation> {
    let Some(mut run) = Run::begin(model, flaw)? else {
        return Ok(());
    };
    let end = if run.model.rng.per_mille(700) {
        run.by_reconciler()?
    } else {
        run.by_command()?
    };
    run.model.coverage.hit(end);
    if run.request.survivor.is_some() && end.ends_with("done") {
        run.model.coverage.hit("recovered");
    }
    Ok(())
}

/// Restores the cluster, or recovers it from its first member. After `delay` milliseconds, `repair` makes the spec able
/// to run. The new member then has to take over in time, and becomes the model's cluster.
pub fn replace_data(
    model: &mut Model,
    is_recovery: bool,
    delay: i64,
    repair: impl FnOnce(&mut Model),
) -> Result<(), Violation> {
    let survivor = is_recovery.then(|| model.members[0].name.clone());
    model.trace_event(|| format!("request: replace the data, from {survivor:?} or else from a backup"));
    let request = Request::new(model, survivor, true);
    let mut run = Run { model, request, flaw: None };

    let config = if run.model.machines.nodes {
        let is_done = run.reconcile_for(delay)?;
        repair(run.model);
        run.model.trace_event(|| "the spec can run".into());
        let is_done = is_done || run.reconcile_for(DEADLINE)?;
        require(is_done, SERVED_IN_TIME, || format!("{:?}", run.new_member().map(|member| member.process)))?;
        run.request.new.unwrap().config
    } else {
        repair(run.model);
        let world = run.observe()?;
        run.choose_first_member(&world)?.unwrap()
    };
    take_over(model, config)
}

/// Replaces the model's cluster with one member that serves.
fn take_over(model: &mut Model, config: MemberConfig) -> Result<(), Violation> {
    model.members.clear();
    model.security.successor = None;

    let serial = model.record.serial + 1;
    let name = MemberName::nth("demo", "uid", serial);
    let config = Box::new(config);
    let reserve = Step::Reserve { name: name.clone(), serial, config, admission: None, predecessor: None };
    model.execute(&reserve)?.unwrap();
    model.members[0].pod.is_pending = false;

    let peer = Peer { name: name.0.clone(), url: model.members[0].urls().0 };
    let admission =
        Admission { state: ClusterState::New, initial_cluster: vec![peer], token: name.0.clone(), id: None };
    model.execute(&Step::Admit { name, admission })?.unwrap();

    model.pass_time(2_000)?;
    model.begin(0).unwrap();
    model.pass_time(5_000)?;
    let cluster_id = model.etcd.as_ref().unwrap().cluster_id;
    model.execute(&Step::RecordFormed { cluster_id })?.unwrap();
    Ok(())
}

/// Requests a needless recovery and then a restore, during a lasting fault. Returns whether the restore has replaced
/// the cluster.
pub fn replaces_cluster(model: &mut Model) -> Result<bool, Violation> {
    let usable = model.fault_of(model.next_uid).is_none();
    for survivor in [Some(model.members[0].name.clone()), None] {
        let request = Request::new(model, survivor, usable);
        let mut run = Run { model, request, flaw: None };
        let end = if run.model.machines.nodes {
            run.by_reconciler()?
        } else {
            run.by_command()?
        };
        if end.ends_with("done") || !run.request.set_aside.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

#[tag(seeded)]
#[test]
fn restores_and_recoveries_are_safe_for_every_seed() {
    let cover = run_seeds("restores_and_recoveries", seeds::with_regressions(400), |model| run(model, None));

    let ends = ["done", "refused", "failed"]
        .into_iter()
        .flat_map(|end| ["command", "reconciler"].map(|by| format!("{by}: {end}")));
    for situation in ends.chain(
        ["reconciler: canceled", "reconciler: withdrawn", "recovered", "the way back was needed"]
            .map(String::from),
    ) {
        assert_covered(&cover, &[&situation]);
    }
}

#[test]
fn every_flaw_of_a_restore_is_caught() {
    for (flaw, invariant) in [
        (Flaw::ReadyEarly, USABLE_FIRST),
        (Flaw::SilenceIsLoss, NO_NEEDLESS_RECOVERY),
        (Flaw::ForgetsVolumes, REVERSIBLE),
        (Flaw::TlsFromMembers, NEVER_WEAKENS),
    ] {
        let caught = |seed| {
            run(&mut Model::new(seed, false), Some(flaw))
                .is_err_and(|violation| violation.invariant == invariant)
        };
        assert!((0..3000).any(caught), "{flaw:?} never breaks \"{invariant}\"");
    }
}
