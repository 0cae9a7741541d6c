//! The policy for replacing a cluster's data, which is the same on every platform.
//!
//! A *restore* takes the new data from a backup, and a *recovery* takes it from a member that survived the loss
//! of a majority. Both first load the data into a new member, next to the existing members. The cluster is
//! switched to that member only when its data is usable.
//!
//! On Kubernetes, the `replace-data` rule applies [`next`] in every reconcile pass. In local mode and on hosts
//! the command applies it, because no reconciler may be running: agents cannot elect one without a quorum.

use crate::{
    evidence::{self, Integrity},
    name::MemberName,
    quorum::quorum,
    voters::{Voters, has_ready_member, voters},
    world::{Contents, Member, MemberListEntry, Membership, PlatformKind, World},
};

/// The next stage of a restore or recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// Load the data into a new member. This must not affect a cluster that is serving.
    Load,
    /// Make the new member the cluster, and move the data of all other members aside.
    Switch,
}

/// The reason why a cluster must not be recovered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the field names are self-explanatory")]
pub enum Refusal {
    /// The cluster is available.
    #[error("cannot recover cluster {0}: it still has a quorum; take a backup now with `quorate backup`")]
    Serving(String),
    /// A migration is in progress.
    #[error(
        "cannot recover during a migration: the source members may still be serving, which would leave two \
         clusters; bring the source members back, or restore a snapshot of the source cluster"
    )]
    Migrating,
    /// The cluster can regain its quorum without losing a write.
    #[error(
        "cluster {cluster} does not need recovery: {intact} of {voters} members still have their data; {advice}"
    )]
    QuorumHasData { cluster: String, intact: usize, voters: usize, advice: &'static str },
    /// There is nothing to recover from.
    #[error(
        "cannot recover cluster {0}: no member has data; restore a backup with `quorate restore --from URL`"
    )]
    NoData(String),
}

/// Why a request is withdrawn.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Withdrawal {
    /// The cluster must not be recovered.
    #[error(transparent)]
    Recovery(Refusal),
    /// The requested data cannot be restored, for this reason.
    #[error("{0}")]
    Source(String),
}

/// The state of a cluster that has lost the data of a majority of its voters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Losses {
    /// The voters that still have their data, or at least their database. Never empty.
    pub survivors: Vec<MemberName>,
    /// A description of each voter that has lost data.
    pub lost: Vec<String>,
}

/// Returns the next stage. `recovered` is the observed cluster for a recovery, and `None` for a restore, which
/// must also work on a cluster that is too damaged to observe. `usable` is whether etcd has accepted the new
/// member's data.
///
/// # Errors
/// Refuses a recovery at every stage, because lost members can return while the data is loading.
pub fn next(recovered: Option<&World>, usable: bool) -> Result<Next, Refusal> {
    if let Some(world) = recovered {
        losses(world)?;
    }

    Ok(if usable { Next::Switch } else { Next::Load })
}

/// Returns why the request in [`World::successor`] is refused as a recovery.
pub fn refusal(world: &World) -> Option<Refusal> {
    let is_recovery = world.successor.as_ref()?.waits_for_volume;
    if !is_recovery || world.desired.paused {
        return None;
    }

    losses(world).err()
}

/// Returns the survivors and the lost voters of a cluster that can be recovered.
///
/// # Errors
/// Returns an error if a recovery is unnecessary, impossible or unsafe.
pub fn losses(world: &World) -> Result<Losses, Refusal> {
    let cluster = world.cluster.clone();
    let Membership::Unknown { unconfirmed_members, .. } = &world.membership else {
        return Err(Refusal::Serving(cluster));
    };
    if has_ready_member(world) {
        return Err(Refusal::Serving(cluster));
    }
    if world.record.open_join().is_some() {
        return Err(Refusal::Migrating);
    }

    let Voters { count, lost: mut damaged, intact, .. } = voters(world, unconfirmed_members);
    let mut survivors = Vec::new();
    for member in intact {
        match loss_without_crash(world, member) {
            Some(reason) => damaged.push((member, reason)),
            None => survivors.push(member.name.clone()),
        }
    }

    let voters = voter_count(world, count, unconfirmed_members);
    if survivors.len() >= quorum(voters) {
        let advice = match world.platform {
            PlatformKind::Kubernetes => "fix what keeps them from running, which loses no writes",
            PlatformKind::Local | PlatformKind::Hosts => {
                "start them with `quorate up`, which loses no writes"
            }
        };
        return Err(Refusal::QuorumHasData { cluster, intact: survivors.len(), voters, advice });
    }

    let unknown = voters.saturating_sub(survivors.len() + damaged.len());
    let mut lost = Vec::new();
    for (member, mut reason) in damaged {
        if let Some(revision) = usable_database(world, member) {
            reason += &format!("; its database is left, without any write after revision {revision}");
            // Of two members with the same revision, the later one is chosen.
            survivors.insert(0, member.name.clone());
        }
        lost.push(format!("{} ({reason})", member.name));
    }

    // A recovery removes the survivor's Pod before it reads the volume, which would complete the deletion of the PVC.
    for member in &world.members {
        if member.data.contents == Contents::Terminating {
            for name in survivors.extract_if(.., |name| *name == member.name) {
                lost.push(format!("{name} (its PVC is being deleted)"));
            }
        }
    }
    if survivors.is_empty() {
        return Err(Refusal::NoData(cluster));
    }

    if unknown > 0 {
        lost.push(format!("{unknown} unknown (member directory missing)"));
    }

    Ok(Losses { survivors, lost })
}

/// Corrects the number of observed voters. In local mode, a member whose whole directory was deleted leaves no trace
/// unless another member lists it.
fn voter_count(world: &World, observed: usize, unconfirmed_members: &[MemberListEntry]) -> usize {
    if world.platform != PlatformKind::Local || !unconfirmed_members.is_empty() {
        return observed;
    }

    let created = usize::try_from(world.record.serial).unwrap_or(usize::MAX);
    let expected = world.desired.size.get().min(created);
    observed.max(expected)
}

/// Returns the revision that a recovery gets from a member's database alone, if nothing shows that file to be unusable.
pub(crate) fn usable_database(world: &World, member: &Member) -> Option<i64> {
    let is_usable = match member.data.contents {
        Contents::Inspected(integrity) => integrity != Integrity::CorruptDatabase,
        Contents::Present | Contents::Absent => true,
        Contents::Truncated | Contents::Unreadable(_) | Contents::Terminating => false,
    };
    if !is_usable || unreachable_host(world, member).is_some() {
        return None;
    }

    member.resources.database_revision
}

/// Returns why a member cannot help to form a quorum, although it is not crash looping.
fn loss_without_crash(world: &World, member: &Member) -> Option<String> {
    if let Some(reason) = unreachable_host(world, member) {
        return Some(reason);
    }
    if member.data.is_absent() {
        return Some("no data".into());
    }

    // Nothing starts the members during a recovery in local mode, so only their files can show damage.
    if world.platform == PlatformKind::Local && !member.running() {
        return evidence::damage_in_files(member.data.is_truncated(), member.data.integrity())
            .map(Into::into);
    }

    None
}

/// Returns the problem with a member's host if that host is unreachable. No rule treats this as data loss, but by
/// requesting a recovery an administrator declares such hosts lost. A Kubernetes node is declared lost by deleting
/// it, because its volumes may be usable elsewhere. A host whose etcd responds is not lost.
fn unreachable_host(world: &World, member: &Member) -> Option<String> {
    let is_unresponsive =
        world.assigns_hosts() && world.unreachable_reason(member).is_some() && member.report.is_none();
    is_unresponsive.then(|| format!("its host {} is unreachable", member.node))
}

/// Returns a sentence that tells how to return to the data that a restore has moved aside. It is empty if there
/// is no such data.
pub(crate) fn rollback_advice(world: &World) -> String {
    if world.orphaned_volumes.is_empty() {
        return String::new();
    }

    let names: Vec<_> = world.orphaned_volumes.iter().map(|name| name.0.as_str()).collect();
    format!(
        ". A restore has moved earlier data aside; to return to it, run `quorate restore --claim PVC` with \
         one of {}",
        names.join(", ")
    )
}
