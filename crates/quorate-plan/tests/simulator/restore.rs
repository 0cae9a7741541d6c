//! Simulates restores and recoveries of a cluster that keeps suffering faults.
//!
//! A request is carried out either by the reconciler, as on Kubernetes, or by a command, as in local mode and on
//! hosts. A run ends when the new member has taken over, since the cluster then grows by an ordinary scale-out.

use quorate_plan::{
    self as plan, Admission, Blocker, ClusterId, Contents, Data, Incarnation, MemberId, MemberName,
    MemberTemplate, Membership, PeerDomain, PlatformKind, Process, Report, Step, Successor, World,
    restore::{self, Next, Withdrawal},
};

use crate::{
    coverage::Coverage,
    invariants::{Violation, majority_lost, require},
    messages,
    model::{Model, at},
    number,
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
}

/// The true state of a request.
struct Request {
    /// The member to recover from, or `None` for a restore from a backup.
    survivor: Option<MemberName>,
    /// Whether the source holds usable data.
    usable: bool,
    new: Option<NewMember>,
    /// The members that the request has removed.
    set_aside: Vec<MemberName>,
}

struct NewMember {
    name: MemberName,
    template: MemberTemplate,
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
        let request = Request { survivor, usable, new: None, set_aside: Vec::new() };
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

    fn is_serving(&self) -> bool {
        self.model
            .etcd
            .as_ref()
            .is_some_and(|etcd| etcd.serving(&self.model.members).is_some())
    }

    /// Returns the observed state, without the request.
    fn observe(&mut self) -> Result<World, Violation> {
        let (mut world, _) = self.model.observe()?;
        // In local mode, the command reads the member list from the databases of stopped members.
        if let Membership::Unknown { hearsay: unconfirmed_members, .. } = &mut world.membership
            && world.platform == PlatformKind::Local
        {
            *unconfirmed_members = self.model.stored_members();
        }

        if self.flaw == Some(Flaw::SilenceIsLoss) {
            let silent = world.incarnations.iter_mut().filter(|member| member.report.is_none());
            silent.for_each(|member| member.data.contents = Contents::Absent);
        }
        if self.flaw != Some(Flaw::ForgetsVolumes) {
            world.orphaned_volumes.clone_from(&self.request.set_aside);
        }
        Ok(world)
    }

    fn new_member(&self) -> Option<Incarnation> {
        let new = self.request.new.as_ref()?;
        let ready = new.loaded || (new.started && self.flaw == Some(Flaw::ReadyEarly));
        let now = at(self.model.now);
        let refusal = (new.started && self.is_refused()).then(|| "the store has no backup".to_owned());
        let process = match refusal.clone() {
            Some(why) => Process::Blocked { why, at: now },
            None if new.started => Process::Running { since: now },
            None => Process::NotStarted,
        };
        let data = Data::known(ready, ready);
        Some(Incarnation {
            admission: new.admission.clone(),
            supervised: true,
            blocker: refusal.map(Blocker::RestoreRefused),
            report: ready.then(leader_of_new_cluster),
            ..Incarnation::new(new.name.clone(), new.template.clone(), now, process, data)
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
                Ok(Next::Load) => loaded = true,
            }
            for _ in 0..self.model.rng.below(10) {
                Self::inject_fault(self.model)?;
            }
        }
    }

    /// Carries the request out in reconcile passes, until it is done, refused or canceled.
    fn by_reconciler(&mut self) -> Result<&'static str, Violation> {
        let cancel_at = self.model.rng.per_mille(300).then(|| self.model.rng.between(1, 8));
        for pass in 0..FAULTY_PASSES + MAX_PASSES {
            if pass == FAULTY_PASSES {
                self.model.clear_faults();
            }
            Self::inject_fault(self.model)?;
            self.load();
            if cancel_at == Some(pass.into()) {
                return self.check_reversible(true).map(|()| "reconciler: canceled");
            }
            let world = self.observe_request()?;
            if let Some(end) = self.reconcile(&world)? {
                return Ok(end);
            }
        }
        require(!self.can_load(), COMPLETES, || format!("recovery from {:?}", self.request.survivor))?;
        require(!self.is_refused() || self.model.members.is_empty(), WITHDRAWN, || {
            "the request stays".into()
        })?;
        self.check_reversible(false).map(|()| "reconciler: failed")
    }

    fn observe_request(&mut self) -> Result<World, Violation> {
        let mut world = self.observe()?;
        let is_source = |member: &Incarnation| Some(&member.name) == self.request.survivor.as_ref();
        let waits_for_volume = world
            .incarnations
            .iter()
            .any(|member| is_source(member) && !member.data.is_absent());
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
        let finishes = self.can_load() && self.model.rng.per_mille(400);
        if let Some(new) = &mut self.request.new {
            new.loaded |= new.started && finishes;
        }
    }

    /// Runs one pass, which may crash before any step. Returns how the request ended, if it did.
    fn reconcile(&mut self, world: &World) -> Result<Option<&'static str>, Violation> {
        if self.model.checks_messages {
            messages::check(world, at(self.model.now))?;
        }
        let (ruling, serving) = (plan::apply_rules(world, at(self.model.now)), self.is_serving());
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
                Step::Reserve { name, serial, recipe: template, admission, .. } => {
                    self.model.record.serial = *serial;
                    let (name, template, admission) =
                        (name.clone(), template.template().clone(), admission.clone());
                    self.request.new =
                        Some(NewMember { name, template, admission, started: false, loaded: false });
                }
                Step::Start { .. } => self.request.new.as_mut().unwrap().started = true,
                Step::Discard { name } if self.request.new.as_ref().is_some_and(|new| new.name == *name) => {
                    self.request.new = None;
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
        }
        Ok(None)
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
        world.incarnations.extend(self.new_member().filter(|_| withdrawn));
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

fn run(seed: u64, flaw: Option<Flaw>) -> Result<Coverage, Violation> {
    let mut model = Model::new(seed, false);
    let Some(mut run) = Run::begin(&mut model, flaw)? else {
        return Ok(Coverage::default());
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
    Ok(model.coverage)
}

/// Requests a needless recovery and then a restore, during a lasting fault. Returns whether the restore has replaced
/// the cluster.
pub fn replaces_cluster(model: &mut Model) -> Result<bool, Violation> {
    let usable = model.fault_of(model.next_uid).is_none();
    for survivor in [Some(model.members[0].name.clone()), None] {
        let request = Request { survivor, usable, new: None, set_aside: Vec::new() };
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

#[test]
fn restores_and_recoveries_are_safe_for_every_seed() {
    let seeds = number("QUORATE_SIM_SEED")
        .map_or(0..number("QUORATE_SIM_SEEDS").unwrap_or(400), |seed| seed..seed + 1);
    let (mut cover, all) = (Coverage::default(), seeds.end - seeds.start >= 400);
    for seed in seeds {
        let variable = run(seed, None).unwrap_or_else(|Violation { invariant, detail }| {
            panic!("seed {seed} breaks \"{invariant}\": {detail}\nreplay it with QUORATE_SIM_SEED={seed}")
        });
        cover.merge(&variable);
    }
    let ends = ["done", "refused", "failed"]
        .into_iter()
        .flat_map(|end| ["command", "reconciler"].map(|by| format!("{by}: {end}")));
    for situation in ends.chain(
        ["reconciler: canceled", "reconciler: withdrawn", "recovered", "the way back was needed"]
            .map(String::from),
    ) {
        assert!(!all || cover.count(&situation) > 0, "never happened: {situation}");
    }
}

#[test]
fn every_flaw_of_a_restore_is_caught() {
    for (flaw, invariant) in [
        (Flaw::ReadyEarly, USABLE_FIRST),
        (Flaw::SilenceIsLoss, NO_NEEDLESS_RECOVERY),
        (Flaw::ForgetsVolumes, REVERSIBLE),
    ] {
        let caught = |seed| run(seed, Some(flaw)).is_err_and(|violation| violation.invariant == invariant);
        assert!((0..3000).any(caught), "{flaw:?} never breaks \"{invariant}\"");
    }
}
