//! Has the platform run the [trials](quorate_plan::Trials) that the planner asks for.

use std::time::Duration;

use futures::future::join_all;
use jiff::Timestamp;
use quorate_plan::{
    Change, Member, MemberName, ProblemKind, Review, RuleDecision, Side, Sides, Step, Trial, TrialError,
    World, apply_rules, review, transport::CaId,
};
use tokio::time::{Instant, timeout};

use super::platform::Platform;

/// How long a trial may take. Kubernetes gives an admission webhook 10 s by default.
const TIMEOUT: Duration = Duration::from_secs(12);
/// How long a result is reused. A waiting reconciler runs several passes a second.
const VALIDITY: Duration = Duration::from_secs(5);
/// After trials that took longer, the members' health is too old for the quorum check.
const MAX_OBSERVATION_AGE: Duration = Duration::from_secs(1);
/// The delay before another attempt to switch to a new CA, whose certificates the platform tries first. It is enough to
/// restart or defragment a member.
const SWITCH_INTERVAL: Duration = Duration::from_secs(15);

/// The recent results.
#[derive(Default)]
pub(super) struct Trials {
    recent: Vec<RecentTrial>,
    failed_switch: Sides<Option<FailedSwitch>>,
}

/// The last failed attempt to switch to a new CA.
struct FailedSwitch {
    at: Instant,
    id: CaId,
    error: String,
    /// How many attempts in a row etcd has rejected. One is no proof, because a member that stops also closes its
    /// connections.
    rejections: u8,
}

struct RecentTrial {
    trial: Trial,
    /// A drained member is about to go down, so its trial is repeated.
    was_drained: bool,
    expires: Instant,
}

impl Trials {
    /// Remembers a failed step if it includes a trial.
    pub(super) fn record_failure(&mut self, step: &Step, error: String, is_rejected: bool) {
        if let Step::UseAuthority { side, id } = step {
            let last = self.failed_switch.get_mut(*side);
            let before = last.as_ref().filter(|last| last.id == *id).map_or(0, |last| last.rejections);
            let rejections = if is_rejected { before.saturating_add(1) } else { 0 };
            *last = Some(FailedSwitch { at: Instant::now(), id: id.clone(), error, rejections });
        }
    }

    /// Adds the failed switches to `world`. A rejection stands during further attempts, until its CA is used or withdrawn.
    fn report_switches(&mut self, world: &mut World) {
        for side in Side::ALL {
            let Some(failed) = self.failed_switch.get_mut(side) else {
                continue;
            };

            let is_backing_off = failed.at.elapsed() < SWITCH_INTERVAL;
            *world.failed_switch.get_mut(side) = is_backing_off.then(|| failed.error.clone());

            let change = world.desired.ca_changes.get(side).as_ref();
            if change.is_none_or(|change| change.is_switched || change.issuer != failed.id) {
                failed.rejections = 0;
            }
            if failed.rejections > 1 {
                world.desired.report(ProblemKind::Rejected, [failed.error.clone()]);
            }
        }
    }

    /// Forgets the results that are too old for a new pass.
    pub(super) fn expire(&mut self) {
        self.recent.retain(|recent| Instant::now() < recent.expires);
    }

    /// Reviews the configurations and calls the planner until it has all the results that it needs. Returns its ruling
    /// with the time of the call, or `None` if the observation has become outdated in the meantime.
    pub(super) async fn decide(
        &mut self,
        world: &mut World,
        platform: &impl Platform,
    ) -> Option<(Timestamp, RuleDecision)> {
        self.report_switches(world);
        self.recent.retain(|recent| {
            let member = find_member(world, &recent.trial.member);
            member.is_some_and(|member| recent.was_drained || member.draining.is_none())
        });

        let start = Instant::now();
        while start.elapsed() <= MAX_OBSERVATION_AGE {
            world.trials.finished = self.recent.iter().map(|recent| recent.trial.clone()).collect();
            let now = Timestamp::now();

            let (steps, ruling) = match review(world, now) {
                Review::Record(record) => {
                    world.configurations = record;
                    continue;
                }
                Review::Try(trial) => (vec![trial], None),
                Review::Done => {
                    let ruling = apply_rules(world, now);
                    (ruling.decision.steps().to_vec(), Some(ruling))
                }
            };

            let requested = steps.iter().filter_map(|step| match step {
                Step::Try { name, change } => Some(run(platform, find_member(world, name)?, change)),
                _ => None,
            });
            let finished = join_all(requested).await;
            if finished.is_empty() {
                return Some((now, ruling?));
            }
            self.recent.extend(finished);
        }

        None
    }
}

fn find_member<'w>(world: &'w World, name: &MemberName) -> Option<&'w Member> {
    world.members.iter().find(|member| member.name == *name)
}

async fn run(platform: &impl Platform, member: &Member, change: &Change) -> RecentTrial {
    let start = Instant::now();
    let result = timeout(TIMEOUT, platform.prepare(member, change)).await.unwrap_or_else(|_| {
        Err(TrialError::Unknown(format!("the checks did not finish within {} s", TIMEOUT.as_secs())))
    });

    let validity = match result {
        // A command gives up on a rejection that lasts, so a rejection must not outlive its cause for long.
        Err(TrialError::Rejected(_) | TrialError::NoRoom(_)) => VALIDITY,
        // Slow trials leave most of the time to the other work of the reconciler.
        _ => VALIDITY.max(start.elapsed() * 4),
    };

    RecentTrial {
        trial: Trial { member: member.name.clone(), change: change.clone(), result },
        was_drained: member.draining.is_some(),
        expires: Instant::now() + validity,
    }
}
