//! Makes lasting changes to the environment and the spec, at random and in directed runs. Nothing is put back unless a run
//! says so, and the invariants of all other seeds apply too.
//!
//! A node pool disappears, a sidecar keeps Pods unready, or options stop working, also those of the known-good
//! configuration. In the end, only the spec can run. These seeds use each platform's production timeouts. The directed
//! runs cover recoveries, adoptions, failed upgrades, skipped trials and nodes that take minutes to arrive.

use quorate_plan::{
    ClusterSize, Decision, EtcdOptions, EtcdVersion, PlatformKind, Policy, Side, Sides, certificates::Source,
    quorum,
};
use quorate_test_tag::tag;

use crate::{
    availability::{DEADLINE, SERVED_IN_TIME},
    configuration::{REACHES_NO_MEMBER, SERVES_DESPITE_EDIT, parse_pod},
    environment::{PodDefect, VersionDefect},
    invariants::{self, Violation, require},
    model::{Model, SimMember, bad_options, version},
    mutations::Mutation,
    restore,
    seeds::{self, assert_covered, run_seeds},
};

pub const CONVERGES: &str = "a spec that can run is applied";
pub const PROTECTS: &str = "a cluster that serves loses at most one member to an edit";
pub const NOT_REJECTED: &str = "an edit that waits for a node is not rejected";
pub const REACHABLE: &str = "a configuration is good only while clients reach it";
pub const KEEPS_CAS: &str = "a CA that can be had is kept";

const MINUTE: i64 = 60_000;
/// The time within which a cluster must match a spec that can run, in ms. It covers the backoff of any edit here.
const TIMEOUT: i64 = 180 * MINUTE;
/// The longest time that a node takes to arrive, in ms.
const SLOWEST_NODE: i64 = 5 * MINUTE;
/// The seeds of each directed run.
const DIRECTED_SEEDS: u64 = 12;

/// Generations of the Pod template that have no defect of their own.
const TEMPLATES: [u64; 3] = [0, 3, 6];
const OLD: u64 = TEMPLATES[0];
const NEW: u64 = TEMPLATES[1];

const PLATFORMS: [PlatformKind; 3] = [PlatformKind::Kubernetes, PlatformKind::Hosts, PlatformKind::Local];

struct Run<'m> {
    model: &'m mut Model,
    mutation: Option<Mutation>,
}

impl<'m> Run<'m> {
    /// Forms a cluster with the timeouts that the platform has in production.
    fn form(model: &'m mut Model, platform: PlatformKind) -> Result<Self, Violation> {
        model.faulty = false;
        model.full = false;
        model.slow_nodes = false;
        model.supervised = platform != PlatformKind::Local;
        model.desired.size = ClusterSize::new([3, 3, 5][model.rng.below(3)]).unwrap();
        model.policy = match platform {
            PlatformKind::Kubernetes => Policy::kubernetes(),
            PlatformKind::Hosts => Policy::hosts(),
            PlatformKind::Local => Policy::default(),
        };

        model.machines.nodes = platform == PlatformKind::Kubernetes;
        if model.supervised {
            (0..=model.desired.size.get()).for_each(|_| model.machines.add());
        }

        let size = model.desired.size;
        model.trace_event(|| format!("size {size} on {platform:?}"));
        let mut run = Self { model, mutation: None };
        run.converge()?;
        Ok(run)
    }

    fn on_kubernetes(model: &'m mut Model) -> Result<Self, Violation> {
        Self::form(model, PlatformKind::Kubernetes)
    }

    fn on_any_platform(model: &'m mut Model) -> Result<Self, Violation> {
        let platform = PLATFORMS[model.rng.below(3)];
        Self::form(model, platform)
    }

    /// Runs one pass, and waits for the next.
    fn pass(&mut self) -> Result<Decision, Violation> {
        let decision = self.model.pass(self.mutation)?;

        let is_whole = self.serving() == self.model.members.len();
        let pause = match decision {
            Decision::Act { .. } => self.model.rng.between(200, 800),
            _ if is_whole => self.model.rng.between(2_000, 8_000),
            _ => self.model.rng.between(1_000, 4_000),
        };
        self.model.pass_time(pause)?;
        self.model.heal();
        Ok(decision)
    }

    fn wait(&mut self, duration: i64) -> Result<(), Violation> {
        self.wait_checking(duration, |_| Ok(()))
    }

    fn wait_checking(
        &mut self,
        duration: i64,
        check: impl Fn(&Self) -> Result<(), Violation>,
    ) -> Result<(), Violation> {
        let end = self.model.now + duration;
        while self.model.now < end {
            self.pass()?;
            check(self)?;
        }
        Ok(())
    }

    /// Runs until `is_reached`, which must take at most `timeout` milliseconds.
    fn until(
        &mut self,
        invariant: &'static str,
        timeout: i64,
        is_reached: impl Fn(&Model) -> bool,
    ) -> Result<(), Violation> {
        let end = self.model.now + timeout;
        while !is_reached(self.model) {
            let decision = self.pass()?;
            require(self.model.now < end, invariant, || format!("{decision:?}"))?;
        }
        Ok(())
    }

    fn converge(&mut self) -> Result<(), Violation> {
        self.until(CONVERGES, TIMEOUT, is_converged)?;
        // The next passes record the known-good configuration.
        self.wait(10_000)
    }

    fn serving(&self) -> usize {
        self.model.serving_members().len()
    }

    fn check_protection(&self) -> Result<(), Violation> {
        let serving = self.serving();
        require(serving + 1 >= self.model.desired.size.get(), PROTECTS, || format!("{serving} members serve"))
    }

    fn minutes(&mut self, low: i64, high: i64) -> i64 {
        self.model.rng.between(low * MINUTE, high * MINUTE)
    }

    fn edit_template(&mut self, template: u64) {
        self.model.template = template;
        self.model.trace_event(|| format!("edit: podTemplate {template}"));
    }

    fn edit_options(&mut self, options: EtcdOptions) {
        self.model.trace_event(|| {
            format!("edit: snapshotCount {:?}, extraArgs {:?}", options.snapshot_count, options.extra_args)
        });
        self.model.desired.options = options;
    }

    fn edit_version(&mut self, version: EtcdVersion) {
        self.model.desired.version = version;
        self.model.trace_event(|| format!("edit: version {version}"));
    }

    fn unset_tls(&mut self) {
        self.model.security.is_unset = true;
        self.model.trace_event(|| "edit: TLS unset".into());
    }

    fn evict_all(&mut self) {
        (0..self.model.members.len()).for_each(|index| self.model.evict(index));
    }

    /// Destroys the data of a majority. The first member keeps its data.
    fn lose_majority(&mut self) {
        let size = self.model.members.len();
        let survivors = 1 + self.model.rng.below(size - quorum(size));
        self.model.may_lose_majority = true;
        for index in survivors..size {
            self.model.members[index].exit(self.model.now, "signal: killed");
            self.model.empty(index);
        }
    }

    /// Upgrades all members but one, which cannot serve with the new minor version.
    fn upgrade_until_last_member(&mut self, to: EtcdVersion, defect: VersionDefect) -> Result<(), Violation> {
        let outdated = |model: &Model| -> Vec<u32> {
            model
                .members
                .iter()
                .filter(|member| member.version != to)
                .map(|member| member.uid)
                .collect()
        };

        self.edit_version(to);
        self.until(CONVERGES, TIMEOUT, |model| outdated(model).len() == 1)?;

        self.model.environment.version = Some((outdated(self.model)[0], to, defect));
        self.model
            .trace_event(|| format!("fault: the last member has the defect {defect:?} with {to}"));
        self.until(CONVERGES, TIMEOUT, |model| outdated(model).is_empty())
    }

    /// Makes one random edit, or one random change to the environment.
    fn change(&mut self) {
        let template = TEMPLATES[self.model.rng.below(3)];
        let options = options(self.model.rng.below(3));
        let index = self.model.rng.below(self.model.members.len());
        let SimMember { pod, options: in_use, .. } = &self.model.members[index];
        let template_in_use = pod.template;
        let options_in_use = in_use.clone();

        match self.model.rng.below(if self.model.machines.nodes { 20 } else { 9 }) {
            0..2 => self.edit_options(options),
            2 => self.edit_options(bad_options()),
            3 => {
                self.model.break_options(options.clone());
                self.edit_options(options);
            }
            4 => {
                self.model.break_options(options_in_use);
                self.evict_all();
            }
            5 => self.model.break_options(options_in_use),
            6 => self.repair_spec(),
            7 => self.model.evict(index),
            8 => self.unset_tls(),
            9..11 => self.edit_template(template),
            11..15 => {
                let defect = self.random_defect();
                self.model.set_pod_defect(template, Some(defect));
                self.edit_template(template);
            }
            15..17 => {
                let defect = self.random_defect();
                self.model.set_pod_defect(template_in_use, Some(defect));
            }
            _ => self.model.remove_pool(template_in_use),
        }
    }

    fn random_defect(&mut self) -> PodDefect {
        match self.model.rng.below(4) {
            0 => PodDefect::SlowNodes(self.model.rng.between(10_000, SLOWEST_NODE)),
            1 => PodDefect::Sidecar([0, 30_000, 120_000][self.model.rng.below(3)]),
            _ => PodDefect::NoNodes,
        }
    }

    /// Makes a change, and lets a random time pass.
    fn change_and_wait(&mut self) -> Result<(), Violation> {
        self.change();

        let longest = [1_000, 20_000, 3 * MINUTE, 12 * MINUTE][self.model.rng.below(4)];
        let duration = self.model.rng.between(0, longest);
        self.wait(duration)
    }

    /// Makes the cluster need a new member, or one fewer.
    fn change_membership(&mut self) {
        let index = self.model.rng.below(self.model.members.len());
        if self.model.rng.per_mille(700) {
            self.model.may_lose_majority = false;
            self.model.empty(index);
            return;
        }

        let size = if self.model.desired.size.get() == 3 { 5 } else { 3 };
        self.model.desired.size = ClusterSize::new(size).unwrap();
        self.model.trace_event(|| format!("edit: size {size}"));
        if self.model.supervised {
            (0..2).for_each(|_| self.model.machines.add());
        }
    }

    /// Makes the spec's configuration work, and leaves every other configuration as it is.
    fn repair_spec(&mut self) {
        if self.model.desired.options == bad_options() {
            self.edit_options(options(0));
        }

        let options = &self.model.desired.options;
        self.model.environment.broken_options.retain(|broken| broken != options);
        if !self.model.environment.can_run_template(self.model.template) {
            self.model.set_pod_defect(self.model.template, None);
        }
        self.model.trace_event(|| "the spec can run".into());
    }
}

fn is_converged(model: &Model) -> bool {
    model.formed.is_some()
        && model.members.iter().all(|member| model.serves_clients(member))
        && invariants::converged(model).is_ok()
}

/// Returns valid options with the default timing. Number 0 is what a cluster starts with.
fn options(number: usize) -> EtcdOptions {
    EtcdOptions { snapshot_count: (number > 0).then_some(5000 + number as i64), ..EtcdOptions::default() }
}

/// Starts the cluster on an old minor version, and returns the next one.
fn prepare_upgrade(model: &mut Model) -> EtcdVersion {
    let (from, to) = [("3.5.35", "3.6.16"), ("3.6.16", "3.7.3")][model.rng.below(2)];
    model.desired.version = version(from);
    version(to)
}

/// Makes random changes, each of which lasts, and then lets only the spec's configuration work again.
pub fn with_lasting_changes(model: &mut Model, mutation: Option<Mutation>) -> Result<(), Violation> {
    let platform = PLATFORMS[model.rng.below(5).saturating_sub(2)];
    let mut run = Run::form(model, platform)?;
    run.mutation = mutation;

    for _ in 0..run.model.rng.between(2, 8) {
        if run.model.rng.per_mille(150) {
            run.change_membership();
        }
        run.change_and_wait()?;
    }

    if !run.model.can_serve_a_client() {
        run.model.coverage.hit("end: an outage is ended");
    }
    run.repair_spec();
    run.converge()
}

#[tag(seeded)]
#[test]
fn a_correct_spec_ends_every_outage() {
    let cover = run_seeds("a_correct_spec_ends", seeds::with_regressions(100), |model| {
        with_lasting_changes(model, None)
    });
    assert_covered(&cover, &["end: an outage is ended"]);
}

#[tag(seeded)]
#[test]
fn a_correct_spec_completes_every_restore_and_recovery() {
    run_seeds("a_correct_spec_completes", seeds::with_regressions(100), |model| {
        let mut run = Run::on_kubernetes(model)?;
        for _ in 0..run.model.rng.between(1, 4) {
            run.change_and_wait()?;
        }

        run.lose_majority();
        let is_recovery = run.model.rng.per_mille(600);
        let delay = run.minutes(0, 4);
        restore::replace_data(run.model, is_recovery, delay, |model| {
            let mut run = Run { model, mutation: None };
            if run.model.rng.per_mille(500) {
                let template = TEMPLATES[run.model.rng.below(3)];
                run.edit_template(template);
            }
            run.repair_spec();
        })?;
        run.converge()
    });
}

#[tag(seeded)]
#[test]
fn a_recovery_whose_first_member_is_recreated_keeps_the_tls_mode() {
    run_seeds("a_recovery_whose", seeds::range(DIRECTED_SEEDS), |model| {
        let source = [Source::Managed, Source::None][model.rng.below(2)];
        model.desired.tls = Sides::each(|_| source);
        let mut run = Run::on_kubernetes(model)?;
        let issuers = issuers(run.model);
        run.unset_tls();

        run.lose_majority();
        run.model.set_pod_defect(NEW, Some(PodDefect::NoNodes));
        run.model.set_pod_defect(OLD, Some(PodDefect::NoNodes));
        run.edit_template(NEW);
        let delay = run.minutes(0, 3);
        restore::replace_data(run.model, true, delay, |model| model.template = TEMPLATES[2])?;

        run.converge()?;
        require(self::issuers(run.model) == issuers, KEEPS_CAS, String::new)
    });
}

fn issuers(model: &Model) -> [Option<String>; 2] {
    Side::ALL.map(|side| model.certificates.get(side).issuer.as_ref().map(ToString::to_string))
}

#[tag(seeded)]
#[test]
fn the_first_member_gets_the_spec_whatever_was_rejected_before() {
    run_seeds("the_first_member", seeds::range(DIRECTED_SEEDS), |model| {
        let mut run = Run::on_kubernetes(model)?;
        run.unset_tls();
        run.model.set_pod_defect(NEW, Some(PodDefect::NoNodes));
        run.edit_template(NEW);
        let duration = run.minutes(1, 40);
        run.wait(duration)?;

        run.lose_majority();
        run.model.remove_pool(OLD);
        let is_recovery = run.model.rng.per_mille(500);
        let delay = run.minutes(0, 3);
        restore::replace_data(run.model, is_recovery, delay, |model| model.set_pod_defect(NEW, None))?;
        run.converge()
    });
}

#[tag(seeded)]
#[test]
fn an_adoption_opens_no_plaintext_port() {
    let cover = run_seeds("an_adoption_opens", seeds::range(DIRECTED_SEEDS), |model| {
        let mut run = Run::on_kubernetes(model)?;
        let issuers = issuers(run.model);
        if run.model.rng.per_mille(500) {
            run.unset_tls();
        }

        let keeps_secrets = run.model.rng.per_mille(500);
        run.model.recreate_cluster(keeps_secrets);
        run.converge()?;
        require(!keeps_secrets || self::issuers(run.model) == issuers, KEEPS_CAS, String::new)
    });
    assert_covered(&cover, &["adopt"]);
}

#[tag(seeded)]
#[test]
fn an_adoption_resumes_a_switch_to_tls() {
    run_seeds("an_adoption_resumes", seeds::range(DIRECTED_SEEDS), |model| {
        model.desired.tls = Sides::default();
        let mut run = Run::on_kubernetes(model)?;
        run.model.desired.tls = Sides::each(|_| Source::Managed);
        let duration = run.minutes(0, 3);
        run.wait(duration)?;

        run.model.recreate_cluster(true);
        run.converge()
    });
}

#[tag(seeded)]
#[test]
fn a_revert_is_applied_although_every_pod_is_unready() {
    run_seeds("a_revert_is_applied", seeds::range(DIRECTED_SEEDS), |model| {
        let mut run = Run::on_kubernetes(model)?;
        run.edit_template(NEW);
        run.converge()?;

        run.model.set_pod_defect(NEW, Some(PodDefect::Sidecar(30_000)));
        run.until(CONVERGES, TIMEOUT, |model| !model.can_serve_a_client())?;
        let duration = run.minutes(0, 3);
        run.wait(duration)?;

        run.edit_template(OLD);
        run.converge()
    });
}

#[tag(seeded)]
#[test]
fn a_sidecar_that_never_gets_ready_reaches_one_member() {
    run_seeds("a_sidecar_that", seeds::range(DIRECTED_SEEDS), |model| {
        let mut run = Run::on_kubernetes(model)?;
        run.model.set_pod_defect(NEW, Some(PodDefect::Sidecar(0)));
        run.edit_template(NEW);

        let duration = run.minutes(1, 30);
        run.wait_checking(duration, |run| {
            let known_good = run.model.configurations.record.known_good.as_ref().unwrap();
            require(parse_pod(known_good.pod.as_ref()).0 == OLD, REACHABLE, || format!("{known_good:?}"))?;
            run.check_protection()
        })?;

        run.edit_template(OLD);
        run.converge()
    });
}

/// Selects a node pool long before it exists, so that the edit stands rejected, and then creates the pool.
fn select_pool_early(model: &mut Model) -> Result<Run<'_>, Violation> {
    let mut run = Run::on_kubernetes(model)?;
    run.model.set_pod_defect(NEW, Some(PodDefect::NoNodes));
    run.edit_template(NEW);

    let duration = run.minutes(6, 60);
    run.wait_checking(duration, Run::check_protection)?;
    run.model.set_pod_defect(NEW, None);
    Ok(run)
}

#[tag(seeded)]
#[test]
fn members_follow_the_spec_when_their_node_pool_is_removed() {
    run_seeds("their_node_pool", seeds::range(DIRECTED_SEEDS), |model| {
        let mut run = select_pool_early(model)?;
        if run.model.rng.per_mille(300) {
            let delay = run.model.rng.between(MINUTE, SLOWEST_NODE);
            run.model.set_pod_defect(NEW, Some(PodDefect::SlowNodes(delay)));
        }

        run.model.remove_pool(OLD);
        run.converge()
    });
}

#[tag(seeded)]
#[test]
fn members_without_a_node_get_one_that_takes_longer_than_their_first_attempt() {
    run_seeds("members_without_a_node", seeds::range(DIRECTED_SEEDS), |model| {
        let mut run = select_pool_early(model)?;
        let delay = run.model.rng.between(65_000, 100_000);
        run.model.set_pod_defect(NEW, Some(PodDefect::SlowNodes(delay)));

        run.model.set_pod_defect(OLD, Some(PodDefect::NoNodes));
        run.evict_all();
        run.converge()
    });
}

#[tag(seeded)]
#[test]
fn a_reservation_from_an_earlier_edit_does_not_hold_up_a_repair() {
    run_seeds("a_reservation_from", seeds::range(DIRECTED_SEEDS), |model| {
        model.configurations.trials_run_etcd = true;
        let mut run = Run::on_kubernetes(model)?;
        let size = run.model.members.len();
        run.model.members.remove(0);
        run.model.set_pod_defect(NEW, Some(PodDefect::NoNodes));
        run.edit_template(NEW);
        run.wait(2 * MINUTE)?;

        // The reserved member now has neither the spec's configuration nor the known-good one.
        run.edit_options(bad_options());
        run.until(SERVES_DESPITE_EDIT, 15 * MINUTE, |model| model.serving_members().len() == size)
    });
}

#[tag(seeded)]
#[test]
fn a_repair_gets_the_spec_when_new_members_fail_without_it() {
    run_seeds("a_repair_gets", seeds::range(DIRECTED_SEEDS), |model| {
        model.configurations.trials_run_etcd = false;
        let mut run = Run::on_any_platform(model)?;
        run.model.break_options(options(1));
        run.edit_options(options(1));
        run.wait(5 * MINUTE)?;

        run.model.empty(0);
        run.model.break_options(options(0));
        run.wait(10_000)?;
        run.repair_spec();
        run.converge()
    });
}

#[tag(seeded)]
#[test]
fn an_evicted_member_does_not_wait_for_a_backoff() {
    run_seeds("an_evicted_member", seeds::range(DIRECTED_SEEDS), |model| {
        let mut run = select_pool_early(model)?;
        run.model.set_pod_defect(OLD, Some(PodDefect::NoNodes));
        let index = run.model.rng.below(run.model.members.len());
        run.model.evict(index);

        run.until(SERVED_IN_TIME, DEADLINE, |model| model.serves_clients(&model.members[index]))?;
        run.converge()
    });
}

#[tag(seeded)]
#[test]
fn members_follow_the_spec_when_the_known_good_options_break() {
    run_seeds("known_good_options_break", seeds::range(DIRECTED_SEEDS), |model| {
        let mut run = Run::on_any_platform(model)?;
        run.model.break_options(options(1));
        run.edit_options(options(1));
        let duration = run.minutes(6, 40);
        run.wait_checking(duration, Run::check_protection)?;

        run.repair_spec();
        run.model.break_options(options(0));
        run.evict_all();
        run.converge()
    });
}

#[tag(seeded)]
#[test]
fn the_last_member_of_an_upgrade_returns_while_the_cluster_version_allows_it() {
    run_seeds("the_last_member", seeds::range(DIRECTED_SEEDS), |model| {
        let to = prepare_upgrade(model);
        let from = model.desired.version;
        let mut run = Run::on_any_platform(model)?;
        run.upgrade_until_last_member(to, VersionDefect::Missing)?;

        // The member returns with or without a revert.
        let is_whole = |model: &Model| model.members.iter().all(|member| model.serves_clients(member));
        if run.model.rng.per_mille(500) {
            run.until(CONVERGES, 15 * MINUTE, is_whole)?;
        }

        let duration = run.minutes(0, 3);
        run.wait_checking(duration, Run::check_protection)?;
        run.edit_version(from);
        run.until(SERVED_IN_TIME, DEADLINE, |model| {
            model.members.iter().all(|member| model.start_error(member).is_none())
        })?;
        run.converge()
    });
}

#[tag(seeded)]
#[test]
fn a_recovery_follows_a_cluster_version_that_has_moved() {
    run_seeds("a_recovery_follows", seeds::range(DIRECTED_SEEDS), |model| {
        let to = prepare_upgrade(model);
        let mut run = Run::on_any_platform(model)?;
        run.upgrade_until_last_member(to, VersionDefect::NeverReady)?;
        run.until(CONVERGES, TIMEOUT, |model| {
            model.members.iter().any(|member| member.form.cluster == Some(to.minor()))
        })?;
        let duration = run.minutes(1, 5);
        run.wait_checking(duration, Run::check_protection)?;

        let (failing, ..) = run.model.environment.version.unwrap();
        run.model.members.sort_by_key(|member| member.uid == failing);
        run.lose_majority();
        restore::replace_data(run.model, true, 0, |_| {})?;
        run.converge()
    });
}

#[tag(seeded)]
#[test]
fn a_skipped_trial_lifts_no_rejection() {
    run_seeds("a_skipped_trial", seeds::range(DIRECTED_SEEDS), |model| {
        model.configurations.trials_run_etcd = true;
        let mut run = Run::on_any_platform(model)?;
        run.edit_options(bad_options());
        run.wait(MINUTE)?;

        run.model.environment.skips_trials = true;
        run.wait_checking(20 * MINUTE, |run| {
            let is_spared = run.model.members.iter().all(|member| member.options != bad_options());
            require(is_spared, REACHES_NO_MEMBER, String::new)
        })?;

        // A correct edit must not wait for a trial that cannot run.
        run.edit_options(options(1));
        run.converge()
    });
}

#[tag(seeded)]
#[test]
fn an_edit_is_applied_while_each_node_takes_minutes_to_arrive() {
    run_seeds("an_edit_is_applied", seeds::range(DIRECTED_SEEDS), |model| {
        let mut run = Run::on_kubernetes(model)?;
        let delay = [90_000, SLOWEST_NODE, run.minutes(1, 5)][run.model.rng.below(3)];
        run.model.set_pod_defect(NEW, Some(PodDefect::SlowNodes(delay)));
        run.edit_template(NEW);

        let size = run.model.members.len() as i64;
        run.wait_checking(size * (delay + MINUTE), |run| {
            let candidate = run.model.configurations.record.candidate.as_ref();
            let failure = candidate.and_then(|candidate| candidate.failure.as_ref());
            require(failure.is_none(), NOT_REJECTED, || format!("{failure:?}"))?;
            run.check_protection()
        })?;
        require(is_converged(run.model), NOT_REJECTED, || "the rolling update is not complete".into())
    });
}
