//! Has the platform try the [pending changes](quorate_plan::preparation) of running voters.

use std::time::Duration;

use futures::future::join_all;
use jiff::Timestamp;
use quorate_plan::{
    Incarnation, MemberName, World,
    preparation::{self, Change},
};
use tokio::time::{Instant, timeout};

use super::platform::Platform;

/// How long a trial may take. Kubernetes gives an admission webhook 10 s by default.
const TIMEOUT: Duration = Duration::from_secs(12);
/// How long a result is reused. A waiting reconciler runs several passes a second.
const VALIDITY: Duration = Duration::from_secs(5);

/// The recent results.
#[derive(Default)]
pub(super) struct Trials(Vec<Trial>);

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
    /// Adds the failed trials to the observation.
    pub(super) async fn observe(&mut self, world: &mut World, platform: &impl Platform) {
        let due = preparation::due(world, Timestamp::now());
        self.0 = join_all(due.into_iter().map(|(member, change)| self.run(platform, member, change))).await;
        for Trial { subject, result, .. } in &self.0 {
            if let Err(cause) = result
                && let Some(member) =
                    world.incarnations.iter_mut().find(|member| member.name == subject.member)
            {
                subject.change.refuse(member, cause.clone());
            }
        }
    }

    async fn run(&self, platform: &impl Platform, member: &Incarnation, change: Change) -> Trial {
        let subject = Subject { member: member.name.clone(), change, is_drained: member.draining.is_some() };
        let start = Instant::now();
        if let Some(known) = self.0.iter().find(|trial| trial.subject == subject && start < trial.expires) {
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
