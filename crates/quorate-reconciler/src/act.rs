//! Runs a step by calling the platform or etcd.

use std::time::Duration;

use quorate_etcd::{Class, Failure, IdleStream, MemberClient};
use quorate_plan::{
    MemberId, MemberListEntry, MemberName, Membership, Step, World, auth::AuthChange, configuration,
    maintenance::NOSPACE,
};

use super::{
    auth::{AuthCache, password_for},
    maintenance::Maintenance,
    observe::{Clients, preferred_client},
    platform::Platform,
};

/// The back-off after a failed step, unless the class of the failure specifies another delay.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The reason why a step failed.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// etcd rejected the request, or its response was lost.
    #[error(transparent)]
    Etcd(#[from] Failure),
    /// The platform operation failed.
    #[error("{0}")]
    Platform(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// No responsive member can take the request.
    #[error("no member is available to take the request")]
    NobodyToAsk,
}

impl StepError {
    /// Returns how long to wait before the next reconcile pass.
    pub fn pause(&self) -> Duration {
        match self {
            StepError::Etcd(Failure { class: Class::RetryAfter(pause), .. }) => *pause,
            // If there is a quorum, the member list shows immediately whether the change was applied.
            StepError::Etcd(Failure { class: Class::Ambiguous, .. }) => Duration::ZERO,
            _ => RETRY_INTERVAL,
        }
    }

    /// Returns the value of the `result` label in the steps metric.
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

pub(super) async fn run_step<P: Platform>(
    platform: &P,
    clients: &Clients,
    auth: &mut AuthCache,
    maintenance: &mut Maintenance,
    world: &World,
    step: &Step,
) -> Result<(), StepError> {
    if matches!(step, Step::Remove { .. } | Step::Discard { .. }) {
        platform.confirm(step).await.map_err(platform_error)?;
    }

    let platform_result = match step {
        Step::Reserve { name, serial, config, admission, predecessor } => {
            let predecessor = world.members.iter().find(|member| Some(&member.name) == predecessor.as_ref());
            match predecessor {
                Some(predecessor) => platform.reserve_successor(name, *serial, config, predecessor).await,
                None => platform.reserve(name, *serial, config, admission.as_ref()).await,
            }
        }
        Step::Adopt { name, is_sole_volume, transport } => {
            let config = configuration::for_volume(world, name, transport.clone());
            platform.adopt(name, *is_sole_volume, &config).await
        }
        Step::Admit { name, admission } => platform.admit(name, admission).await,
        Step::Start { name, check } => platform.start(name, *check).await,
        Step::Stop { name } => platform.stop(name).await,
        Step::Recreate { name, config } => platform.recreate(name, config).await,
        // Trials change nothing, and run during the next observation.
        Step::Try { .. } => Ok(()),
        Step::UpdateInPlace { name } => platform.update_in_place(name).await,
        Step::Reconnect { name, peer } => {
            return Box::pin(reconnect(platform, clients, world, name, *peer)).await;
        }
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
        Step::WithdrawRestore(withdrawal) => platform.withdraw_restore(withdrawal).await,
        Step::RecordJoin(join) => platform.record_join(join).await,
        Step::ReleaseClaim => return accept_done(client_for(clients, world, None)?.release_claim().await),
        Step::EnableDowngrade { to } => {
            return accept_done(client_for(clients, world, None)?.downgrade(Some(*to)).await);
        }
        Step::AdvanceLog => return accept_done(client_for(clients, world, None)?.advance_log().await),
        Step::CancelDowngrade => return accept_done(client_for(clients, world, None)?.downgrade(None).await),
        Step::UpdatePeerUrl { id, peer_url, .. } => {
            return accept_done(client_for(clients, world, None)?.update_peer_url(*id, peer_url).await);
        }
        Step::AddLearner { peer_url, .. } => {
            let client = client_for(clients, world, None)?;
            return accept_done(client.add_learner(peer_url).await.map(drop));
        }
        Step::Promote { id, .. } => return accept_done(client_for(clients, world, None)?.promote(*id).await),
        Step::MoveLeader { from, to, .. } => {
            let (_, client) = clients
                .responding(world)
                .find(|(report, _)| report.id == *from)
                .ok_or(StepError::NobodyToAsk)?;
            return accept_done(client.move_leader(*to).await);
        }
        Step::Defragment { name } => {
            let client = clients.get(name).ok_or(StepError::NobodyToAsk)?;
            maintenance.defragment(name, client.clone());
            Ok(())
        }
        Step::Compact { revision } => {
            return accept_done(client_for(clients, world, None)?.compact(*revision).await);
        }
        Step::DisarmNospace => {
            let client = client_for(clients, world, None)?;
            return accept_done(disarm(client, |_, alarm| alarm == NOSPACE).await);
        }
        Step::Auth(change) => {
            let mut password = None;
            if let AuthChange::UserAddWithPassword(user) = change
                && let Some(admin) = clients.password()
            {
                let has_changed =
                    || StepError::Platform(format!("the password of user {user} has just changed").into());
                password =
                    Some(password_for(&auth.user_passwords, world, &admin, user).ok_or_else(has_changed)?);
            }

            let client = client_for(clients, world, None)?;
            return accept_done(auth.change(client, change, password).await);
        }
        // Send the request to another member: the removed member could exit before it responds.
        Step::Remove { id, .. } | Step::Retire { id, .. } => {
            let client = client_for(clients, world, Some(*id))?;
            return accept_done(client.remove(*id).await);
        }
    };

    platform_result.map_err(platform_error)
}

fn platform_error(error: impl std::error::Error + Send + Sync + 'static) -> StepError {
    StepError::Platform(Box::new(error))
}

async fn reconnect(
    platform: &impl Platform,
    clients: &Clients,
    world: &World,
    name: &MemberName,
    peer: MemberId,
) -> Result<(), StepError> {
    let stream = idle_stream(world, name, peer).ok_or(StepError::NobodyToAsk)?;
    let client = clients.get(name).ok_or(StepError::NobodyToAsk)?;
    platform.reopen_stream(name, client, stream).await.map_err(StepError::Platform)
}

fn idle_stream(world: &World, follower: &MemberName, peer: MemberId) -> Option<IdleStream> {
    let member = world.members.iter().find(|member| member.name == *follower)?;
    let report = member.report.as_ref()?;
    Some(IdleStream { cluster_id: report.cluster_id, follower: report.id, version: member.version, peer })
}

/// Disarms the alarms of removed members. An alarm outlives its member and keeps blocking all writes.
async fn disarm_removed(clients: &Clients, world: &World) -> Result<(), StepError> {
    let Membership::Known(list) = &world.membership else {
        return Ok(());
    };

    // A restore that is switching discards the whole cluster, with its alarms and the member that would be asked.
    let restored = world.successor.as_ref().and_then(|next| next.member.as_ref()?.report.as_ref());
    if restored.is_some_and(|report| report.ready) {
        return Ok(());
    }

    let client = client_for(clients, world, None)?;
    match disarm(client, |member_id, _| is_removed(member_id, list)).await {
        // Without the root role, an administrator has to disarm the alarm manually.
        Err(failure) if failure.is_forbidden() => Ok(()),
        result => accept_done(result),
    }
}

fn is_removed(id: MemberId, list: &[MemberListEntry]) -> bool {
    id != MemberId(0) && list.iter().all(|member| member.id != id)
}

async fn disarm(client: &MemberClient, is_selected: impl Fn(MemberId, &str) -> bool) -> Result<(), Failure> {
    for (member_id, alarm) in client.alarms().await? {
        if is_selected(member_id, &alarm) {
            client.disarm(member_id, &alarm).await?;
        }
    }
    Ok(())
}

fn client_for<'c>(
    clients: &'c Clients,
    world: &World,
    excluded: Option<MemberId>,
) -> Result<&'c MemberClient, StepError> {
    preferred_client(clients, world, excluded).ok_or(StepError::NobodyToAsk)
}

/// Treats a rejection as success if it shows that an earlier attempt was applied and its response lost.
fn accept_done(result: Result<(), Failure>) -> Result<(), StepError> {
    match result {
        Err(Failure { class: Class::Done | Class::MineAlready, .. }) | Ok(()) => Ok(()),
        Err(failure) => Err(failure.into()),
    }
}
