//! Has the platform try the [pending changes](quorate_plan::preparation) of running voters.

use std::time::Duration;

use futures::future::join_all;
use jiff::Timestamp;
use quorate_plan::{
    Incarnation, MemberName, Sides, Step, World,
    preparation::{self, Change},
};
use tokio::time::{Instant, timeout};

use super::platform::Platform;

/// How long a trial may take. Kubernetes gives an admission webhook 10 s by default.
const TIMEOUT: Duration = Duration::from_secs(12);
/// How long a result is reused. A waiting reconciler runs several passes a second.
const VALIDITY: Duration = Duration::from_secs(5);
/// After trials that took longer, the members' health is too old for the quorum check.
const SLOW: Duration = Duration::from_secs(1);
/// The delay before another attempt to switch to a new CA, whose certificates the platform tries first. It is enough to
/// restart or defragment a member.
const SWITCH_INTERVAL: Duration = Duration::from_secs(15);

/// The recent results.
#[derive(Default)]
pub(super) struct Trials {
    changes: Vec<Trial>,
    failed_switch: Sides<Option<(Instant, String)>>,
}

#[derive(Clone)]
struct Trial {
    subject: Subject,
    result: Result<(), String>,
    expires: Instant,
}

#[derive(Clone, PartialEq)]
struct Subject {
    member: MemberName,
    change: Change,
    /// A drained member is about to go down, so its trial is repeated.
    is_drained: bool,
}

impl Trials {
    /// Remembers a failed step if it includes a trial.
    pub(super) fn record_failure(&mut self, step: &Step, error: String) {
        if let Step::UseAuthority { side, .. } = step {
            *self.failed_switch.get_mut(*side) = Some((Instant::now(), error));
        }
    }

    /// Adds the failed trials to the observation. Returns whether the observation has become outdated in the meantime.
    pub(super) async fn observe(&mut self, world: &mut World, platform: &impl Platform) -> bool {
        world.failed_switch = Sides::each(|side| {
            let (at, error) = self.failed_switch.get(side).as_ref()?;
            (at.elapsed() < SWITCH_INTERVAL).then(|| error.clone())
        });
        let (due, start) = (preparation::due(world, Timestamp::now()), Instant::now());
        self.changes =
            join_all(due.into_iter().map(|(member, change)| self.run(platform, member, change))).await;
        for Trial { subject, result, .. } in &self.changes {
            if let Err(cause) = result
                && let Some(member) =
                    world.incarnations.iter_mut().find(|member| member.name == subject.member)
            {
                subject.change.refuse(member, cause.clone());
            }
        }
        start.elapsed() > SLOW
    }

    async fn run(&self, platform: &impl Platform, member: &Incarnation, change: Change) -> Trial {
        let subject = Subject { member: member.name.clone(), change, is_drained: member.draining.is_some() };
        let start = Instant::now();
        if let Some(known) =
            self.changes.iter().find(|trial| trial.subject == subject && start < trial.expires)
        {
            return known.clone();
        }
        let result = match timeout(TIMEOUT, platform.prepare(member, &subject.change)).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_) => Err(format!("the checks did not finish within {} s", TIMEOUT.as_secs())),
        };
        // Slow trials leave most of the time to the other work of the reconciler.
        Trial { subject, result, expires: Instant::now() + VALIDITY.max(start.elapsed() * 4) }
    }
}
