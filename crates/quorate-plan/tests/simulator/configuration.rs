//! Checks the rules of the known-good configuration, and leaves rejected edits standing while other faults occur.

use quorate_plan::{
    ConfigurationRecord, Decision, EtcdOptions, Membership, PodSettings, Step, WaitingOn, World,
    configuration,
    status::{self, ConditionType},
};
use quorate_test_tag::tag;

use crate::{
    in_place::Setting,
    invariants::{self, Violation, require},
    model::{Model, SimMember, State, at, bad_options, good_options, is_bad},
    pods,
    run::with_faults,
    seeds::{self, run_seeds},
};

pub const REACHES_NO_MEMBER: &str = "a rejected edit reaches no member";
pub const ONE_MEMBER: &str = "an unproven edit reaches one member";
pub const HAS_SERVED: &str = "the known-good configuration has served";
pub const SERVES_DESPITE_EDIT: &str = "all voters serve despite a bad edit";
pub const IS_REPORTED: &str = "the status names a rejected edit";
pub const REVERT_IS_QUIET: &str = "a revert changes no member";

/// The time within which the cluster must reach a state, in ms. It covers several retries of an edit.
const TIMEOUT: i64 = 1_800_000;
/// The time within which an ordinary Pod starts, in ms.
const POD_START_LIMIT: i64 = 1_500;

#[derive(Default)]
pub struct Configurations {
    pub record: ConfigurationRecord,
    /// Whether a trial finds bad options. On Kubernetes, it cannot if the image or the Pod template changes too.
    pub trials_run_etcd: bool,
    /// How many members that never served were discarded while they were failing, and have no successor yet.
    pub failed_newcomers: u32,
    /// A deliberate flaw: the platform loses the record after each pass.
    pub forgets: bool,
}

impl Model {
    /// Encodes a generation of the Pod template, and the part that changes in place.
    pub fn pod_settings(&self, template: u64, setting: Setting) -> Option<PodSettings> {
        let template = Some(format!("{template} {}", setting.name()));
        self.supervised.then(|| PodSettings { template, ..PodSettings::default() })
    }

    /// Returns whether a member has a configuration with which it could never have served.
    pub fn has_bad_spec(&self, member: &SimMember) -> bool {
        is_bad(&member.options)
            || member.pod.never_ready()
            || self.in_place.is_harmful(member)
            || (!member.joined && self.startup_error(member).is_some())
    }

    /// Returns whether a member crash loops, cannot start, has failed to join or gets no clients.
    /// A single exit is not enough.
    pub fn is_failing(&self, member: &SimMember) -> bool {
        let is_down = match member.process {
            State::Exited { failures, .. } => failures >= 2,
            State::Blocked { .. } => true,
            State::NotStarted | State::Running { .. } => false,
        };
        let is_pod_stuck = self.unready(member).is_some_and(|since| self.now - since >= POD_START_LIMIT);
        let has_never_voted = member.admission.is_some() && member.healthy_at == 0;
        let is_overdue = self.now - member.created >= self.policy.learner_timeout.as_millis() as i64;
        let has_failed_to_join = has_never_voted && (is_overdue || member.lost());

        is_down || is_pod_stuck || has_failed_to_join || member.is_closed()
    }

    /// Returns whether a new member fails, or has failed, so that the next one may get another configuration.
    pub fn has_newcomer_failed(&self) -> bool {
        let mut reserved = self.members.iter().filter(|member| member.admission.is_none());
        self.configurations.failed_newcomers > 0 || reserved.any(|member| self.has_nothing_to_lose(member))
    }

    /// Returns whether a member is failing, unless it was taken out of service by a bad spec.
    pub fn has_nothing_to_lose(&self, member: &SimMember) -> bool {
        self.is_failing(member) && (member.had_nothing_to_lose || !self.has_bad_spec(member))
    }
}

/// Reverses [`Model::pod_settings`].
pub fn parse_pod(pod: Option<&PodSettings>) -> (u64, Setting) {
    let Some(text) = pod.and_then(|pod| pod.template.as_deref()) else {
        return Default::default();
    };
    let (template, setting) = text.split_once(' ').unwrap();
    (template.parse().unwrap(), Setting::from_name(setting))
}

/// Checks a step that builds a member.
pub fn check_step(model: &Model, world: &World, step: &Step) -> Result<(), Violation> {
    let (Step::Reserve { name, config, .. } | Step::Recreate { name, config }) = step else {
        return Ok(());
    };
    let Some(known_good) = &world.configurations.known_good else {
        return Ok(());
    };

    let works = !is_bad(&known_good.options) && !pods::is_bad(parse_pod(known_good.pod.as_ref()).0);
    require(works, HAS_SERVED, || format!("{known_good:?}"))?;

    let (template, _) = parse_pod(config.pod());
    let has_same_fault = |member: &&SimMember| {
        member.pod.template == template
            && member.version == config.version
            && member.options.snapshot_count == config.options.snapshot_count
            && is_bad(&member.options) == is_bad(&config.options)
    };
    let is_broken = is_bad(&config.options) || pods::is_bad(template);
    if !is_broken || model.members.iter().filter(has_same_fault).any(|member| member.name == *name) {
        return Ok(());
    }

    // Caution protects only members that serve.
    let has_nothing_to_lose = match model.index(name) {
        Some(index) => model.has_nothing_to_lose(&model.members[index]),
        None => model.has_newcomer_failed(),
    };
    if has_nothing_to_lose {
        return Ok(());
    }

    let runs_etcd = model.configurations.trials_run_etcd && !model.environment.skips_trials;
    let fails_trial = runs_etcd && is_bad(&config.options);
    let was_tried = world.configurations.candidate.is_some();
    let is_rejected = configuration::is_rejected(world) || (fails_trial && was_tried);
    require(!is_rejected, REACHES_NO_MEMBER, || format!("{step:?}"))?;

    // Without a quorum, a new learner cannot be admitted, so waiting for its result would never end.
    let has_quorum = matches!(world.membership, Membership::Known(_));
    let can_run = |member: &&SimMember| !member.lost() && (has_quorum || member.admission.is_some());
    let other = invariants::members(model)
        .filter(has_same_fault)
        .filter(|member| !member.had_nothing_to_lose)
        .find(can_run);
    require(other.is_none(), ONE_MEMBER, || format!("{step:?} after {}", other.unwrap().name))
}

/// Runs the reconciler until `is_reached` holds after a pass.
fn run_until(model: &mut Model, is_reached: impl Fn(&mut Model, &Decision) -> bool) -> Result<(), Violation> {
    let deadline = model.now + TIMEOUT;
    loop {
        let pause = model.rng.between(300, 1100);
        model.pass_time(pause)?;

        let decision = model.pass(None)?;
        if is_reached(model, &decision) {
            return Ok(());
        }
        require(model.now < deadline, SERVES_DESPITE_EDIT, || format!("{decision:?}"))?;
    }
}

fn form(model: &mut Model) -> Result<(), Violation> {
    model.faulty = false;
    model.may_lose_majority = false;
    // A rotation of the CA restarts members on its own schedule.
    model.policy.ca_lifetime *= 1000;

    run_until(model, |_, decision| *decision == Decision::Settled)
}

/// Injects any fault, request or edit, but leaves the spec's configuration as it is.
fn other_fault(model: &mut Model) {
    let desired = model.desired.clone();
    let template = model.template;

    model.fault();

    model.desired.version = desired.version;
    model.desired.options = desired.options;
    model.template = template;
}

/// Sets the configuration in the spec, and returns the previous one.
fn edit(model: &mut Model, (options, template): (EtcdOptions, u64)) -> (EtcdOptions, u64) {
    (std::mem::replace(&mut model.desired.options, options), std::mem::replace(&mut model.template, template))
}

fn with_bad_edit(model: &mut Model) -> Result<(), Violation> {
    form(model)?;

    let breaks_pods = model.supervised && model.rng.per_mille(500);
    let bad = if breaks_pods {
        (EtcdOptions::default(), 2)
    } else {
        (bad_options(), 0)
    };
    let good = edit(model, bad.clone());

    model.faulty = true;
    with_faults(model, None, other_fault)?;
    model.clear_faults();
    model.members.iter_mut().for_each(|member| member.pod.sidecar = false);
    edit(model, bad.clone());

    // Everything else that the spec asks for is done, including the changes of TLS.
    run_until(model, |model, decision| {
        edit(model, good.clone());
        let is_converged = invariants::converged(model).is_ok();
        edit(model, bad.clone());

        invariants::majority_lost(model)
            || (is_converged && decision.waiting_on() == Some(WaitingOn::Preparation))
    })?;
    if invariants::majority_lost(model) {
        return Ok(());
    }

    let (world, _) = model.observe()?;
    let now = at(model.now);
    let status = status::describe(&world, &quorate_plan::decide(&world, now), None, None, now);
    let applied = status.get(ConditionType::SpecApplied).unwrap();
    let field = if breaks_pods {
        "(podTemplate)"
    } else {
        "(extraArgs.no-such-flag)"
    };
    require(applied.message.contains(field) && !status.holds(ConditionType::Ready), IS_REPORTED, || {
        format!("{applied:?}")
    })?;

    edit(model, good);
    let decision = model.pass(None)?;
    require(decision == Decision::Settled, REVERT_IS_QUIET, || format!("{decision:?}"))
}

/// All members crash with the known-good configuration, and one also has a fault that no edit repairs.
fn with_edit_as_fix(model: &mut Model) -> Result<(), Violation> {
    form(model)?;

    model.break_options(model.desired.options.clone());
    let blocked = model.rng.below(model.members.len());
    model.members[blocked].blocked = !model.supervised;
    for member in &mut model.members {
        member.exit(model.now, "signal: killed");
    }

    if model.rng.per_mille(500) {
        model.desired.options = bad_options();
        let until = model.now + model.rng.between(1_000, 120_000);
        run_until(model, |model, _| model.now >= until)?;
    }

    model.desired.options = good_options(0);
    run_until(model, |model, _| model.etcd.as_ref().unwrap().serving(&model.members).is_some())?;

    model.members[blocked].blocked = false;
    run_until(model, |model, _| invariants::converged(model).is_ok())
}

#[tag(seeded)]
#[test]
fn a_cluster_is_repaired_and_changed_while_a_bad_edit_stands() {
    run_seeds("a_cluster_is_repaired", seeds::with_regressions(60), with_bad_edit);
}

#[tag(seeded)]
#[test]
fn an_edit_repairs_members_without_a_quorum() {
    run_seeds("an_edit_repairs", seeds::range(40), with_edit_as_fix);
}

#[test]
fn a_platform_that_forgets_the_record_is_caught() {
    let is_caught = |seed| {
        let mut model = Model::new(seed, false);
        model.configurations.forgets = true;
        with_bad_edit(&mut model).is_err_and(|violation| violation.invariant == SERVES_DESPITE_EDIT)
    };
    assert!((0..20).any(is_caught));
}
