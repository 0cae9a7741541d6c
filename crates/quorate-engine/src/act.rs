//! Carrying a step out: one call on the platform or one call to etcd.

use std::time::Duration;

use quorate_etcd::{Class, Failure, MemberClient};
use quorate_plan::{MemberId, Membership, Step, World, maintenance::NOSPACE};

use super::{
    auth::AuthCache,
    maintenance::Caretaker,
    observe::{Clients, spokesman},
    platform::Platform,
};

/// How long to rest after a step that failed for no reason that passes quickly.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Why a step was not carried out.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// etcd refused, or its answer got lost.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// The platform refused.
    #[error("{0}")]
    Platform(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// No member is fit to be asked.
    #[error("no member answers that could be asked")]
    NobodyToAsk,
}

impl StepError {
    /// How long to rest before the next look.
    pub fn pause(&self) -> Duration {
        match self {
            StepError::Etcd(Failure { class: Class::RetryAfter(pause), .. }) => *pause,
            // What became of it shows in the member list at once, if a quorum answers.
            StepError::Etcd(Failure { class: Class::Ambiguous, .. }) => Duration::ZERO,
            _ => RETRY_INTERVAL,
        }
    }

    /// A metric's label.
    pub fn result(&self) -> &'static str {
        match self {
            StepError::Etcd(failure) => match failure.class {
                Class::RetryAfter(_) => "retry",
                Class::Ambiguous => "ambiguous",
                _ => "refused",
            },
            StepError::Platform(_) | StepError::NobodyToAsk => "failed",
        }
    }
}

pub(super) async fn carry_out<P: Platform>(
    platform: &P,
    clients: &Clients,
    auth: &mut AuthCache,
    caretaker: &mut Caretaker,
    world: &World,
    step: &Step,
) -> Result<(), StepError> {
    let refused = |error: P::Error| StepError::Platform(Box::new(error));
    if matches!(step, Step::Remove { .. } | Step::Discard { .. }) {
        platform.confirm(step).await.map_err(refused)?;
    }
    let done_by_platform = match step {
        Step::Reserve { name, serial, recipe, admission } => {
            platform.reserve(name, *serial, recipe, admission.as_ref()).await
        }
        Step::Adopt { name, alone, transport } => platform.adopt(name, *alone, transport).await,
        Step::Admit { name, admission } => platform.admit(name, admission).await,
        Step::Start { name, check } => platform.start(name, *check).await,
        Step::Stop { name } => platform.stop(name).await,
        Step::Recreate { name, recipe } => platform.recreate(name, recipe).await,
        Step::Snapshot { name, to } => platform.snapshot(name, *to).await,
        Step::AddAuthority { side } => platform.add_authority(*side).await,
        Step::UseAuthority { side, id } => platform.use_authority(*side, id).await,
        Step::DropAuthority { side, id } => platform.drop_authority(*side, id).await,
        Step::Drain { name } => platform.drain(name, true).await,
        Step::Undrain { name } => platform.drain(name, false).await,
        Step::Discard { name } => {
            disarm_removed(clients, world).await?;
            platform.discard(name).await
        }
        Step::RecordFormed { cluster_id } => platform.record_formed(*cluster_id).await,
        Step::RecordJoin(join) => platform.record_join(join).await,
        Step::ReleaseClaim => return done(ask(clients, world, None)?.release_claim().await),
        Step::EnableDowngrade { to } => return done(ask(clients, world, None)?.downgrade(Some(*to)).await),
        Step::AdvanceLog => return done(ask(clients, world, None)?.advance_log().await),
        Step::CancelDowngrade => return done(ask(clients, world, None)?.downgrade(None).await),
        Step::UpdatePeerUrl { id, peer_url, .. } => {
            return done(ask(clients, world, None)?.update_peer_url(*id, peer_url).await);
        }
        Step::AddLearner { peer_url, .. } => {
            return done(ask(clients, world, None)?.add_learner(peer_url).await.map(drop));
        }
        Step::Promote { id, .. } => return done(ask(clients, world, None)?.promote(*id).await),
        Step::MoveLeader { from, to, .. } => {
            let (_, client) = clients
                .answering(world)
                .find(|(report, _)| report.id == *from)
                .ok_or(StepError::NobodyToAsk)?;
            return done(client.move_leader(*to).await);
        }
        Step::Defragment { name } => {
            caretaker.defragment(name, clients.get(name).ok_or(StepError::NobodyToAsk)?.clone());
            Ok(())
        }
        Step::Compact { revision } => {
            return done(ask(clients, world, None)?.compact(*revision).await);
        }
        Step::DisarmNospace => {
            return done(disarm(ask(clients, world, None)?, |_, alarm| alarm == NOSPACE).await);
        }
        Step::Auth(change) => {
            return done(auth.change(ask(clients, world, None)?, change, clients.password()).await);
        }
        // Another member is asked than the one that goes: its answer would end with its process.
        Step::Remove { id, .. } | Step::Retire { id, .. } => {
            return done(ask(clients, world, Some(*id))?.remove(*id).await);
        }
    };
    done_by_platform.map_err(refused)
}

/// An alarm outlives the member that it was raised for, and keeps the writes of all others out.
async fn disarm_removed(clients: &Clients, world: &World) -> Result<(), StepError> {
    let Membership::Known(list) = &world.membership else { return Ok(()) };
    let client = ask(clients, world, None)?;
    match disarm(client, |of, _| of != MemberId(0) && list.iter().all(|one| one.id != of)).await {
        // A person has to do it then, as all else that takes the role root.
        Err(Failure { class: Class::Forbidden, .. }) => Ok(()),
        result => done(result),
    }
}

async fn disarm(client: &MemberClient, which: impl Fn(MemberId, &str) -> bool) -> Result<(), Failure> {
    for (of, alarm) in client.alarms().await? {
        if which(of, &alarm) {
            client.disarm(of, &alarm).await?;
        }
    }
    Ok(())
}

fn ask<'c>(
    clients: &'c Clients,
    world: &World,
    not: Option<MemberId>,
) -> Result<&'c MemberClient, StepError> {
    spokesman(clients, world, not).ok_or(StepError::NobodyToAsk)
}

/// Some refusals say that the step was carried out before: its first answer got lost.
fn done(result: Result<(), Failure>) -> Result<(), StepError> {
    match result {
        Err(Failure { class: Class::Done | Class::MineAlready, .. }) | Ok(()) => Ok(()),
        Err(failure) => Err(failure.into()),
    }
}
