//! The released shapes of [`crate::Observed`] and [`crate::Pass`], for the library. See [`quorate_plan::compat`].

pub mod unnamed;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_etcd::{Credentials, Endpoint};
use quorate_pki::Password;
use quorate_plan::{
    MemberName, PeerDomain, Record, Sides, Snapshot,
    backups::Backups,
    certificates::Certificates,
    compat::{Decision, Desired, Incarnation, Step, Successor, platform, record_with_user_cas, step},
    hosts::Host,
    status::ClusterStatus,
};

quorate_plan::released! {
    /// A platform's observation of one cluster. The reconciler adds the members' own reports.
    #[derive(Debug, Clone)]
    Observed for crate::Observed;
    same {
        cluster: String,
        uid: String,
        generation: Option<i64>,
        certificates: Sides<Certificates>,
        snapshots: Vec<Snapshot>,
        orphaned_volumes: Vec<MemberName>,
        backups: Option<Backups>,
        restored: Option<String>,
        domain: Option<PeerDomain>,
        hosts: Vec<Host>,
        credentials: Credentials,
        endpoints: BTreeMap<MemberName, Endpoint>,
        ready_by_kubelet: BTreeSet<MemberName>,
        first_starts: Vec<MemberName>,
    }
    to_released(observed) {
        desired: Desired = (&observed.desired).into(),
        record: Record = record_with_user_cas(&observed.record, &observed.user_cas, observed.desired.version),
        incarnations: Vec<Incarnation> = observed.members.iter().map(Into::into).collect(),
        successor: Option<Successor> = observed.successor.as_ref().map(Into::into),
    }
    to_current(observed) {
        configurations: Default::default(),
        lacks_service: false,
        backlog: None,
        optional_failures: Vec::new(),
        replaced_exposed_members: false,
        user_passwords: BTreeMap::new(),
        plaintext_volumes: observed.orphaned_volumes.iter().cloned().collect(),
        platform: platform(observed.domain.as_ref(), &observed.hosts),
        desired: (&observed.desired).into(),
        record: observed.record.clone(),
        user_cas: BTreeSet::new(),
        members: observed.incarnations.iter().map(Into::into).collect(),
        successor: observed.successor.as_ref().map(Into::into),
    }
}

/// The result of an attempted step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// The step that was attempted.
    pub step: Step,
    /// The error message, if the step failed.
    pub error: Option<String>,
}

impl From<&Outcome> for crate::Outcome {
    fn from(Outcome { step, error }: &Outcome) -> Self {
        Self { step: step.into(), error: error.clone(), is_deferred: false }
    }
}

/// The result of a reconcile pass.
#[derive(Debug)]
pub struct Pass {
    /// The computed status.
    pub status: ClusterStatus,
    /// The planner's decision, or a `Wait` with the error if a step failed.
    pub decision: Decision,
    /// The attempted steps, in order.
    pub outcomes: Vec<Outcome>,
    /// How long to wait before the next reconcile pass, unless something changes.
    pub rest: Duration,
}

impl From<&crate::Pass> for Pass {
    fn from(pass: &crate::Pass) -> Self {
        let outcomes = pass
            .outcomes
            .iter()
            .filter_map(|outcome| Some(Outcome { step: step(&outcome.step)?, error: outcome.error.clone() }));

        Self {
            status: pass.status.released.clone(),
            decision: (&crate::decision_for_status(&pass.decision, &pass.outcomes, pass.rest)).into(),
            outcomes: outcomes.collect(),
            rest: pass.rest,
        }
    }
}

/// Runs a released step. A released decision has no step that reconnects a follower, so that follows a deferral at once.
/// `world` may not come from this engine, so `user_passwords` has the passwords of its users.
///
/// # Errors
/// Returns the error of `step`.
pub async fn execute<P: crate::Platform>(
    engine: &mut crate::Engine<P>,
    mut world: quorate_plan::World,
    user_passwords: BTreeMap<String, Password>,
    step: &Step,
) -> Result<(), crate::StepError> {
    engine.auth.user_passwords = user_passwords;
    let Err(error) = engine.execute(&world, &step.into()).await else {
        return Ok(());
    };

    engine.links.observe(&mut world, &engine.clients).await;
    if let Some(reconnect) = quorate_plan::links::reconnection(&world, jiff::Timestamp::now()) {
        // The next attempt at `step` reports a lasting failure.
        let _ = Box::pin(engine.execute(&world, &reconnect)).await;
    }

    Err(error)
}
