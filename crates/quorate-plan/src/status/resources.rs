//! The conditions that name a lack of memory or CPU, and the field to change. Each is present only while it is True.
//!
//! The messages contain no measurements, so a lasting shortage causes no status updates.

use std::time::Duration;

use super::{
    ConditionType::{CpuPressure, Evicted, MemoryPressure},
    Reason,
    fact::Fact,
};
use crate::{Member, PlatformKind, Shortage, World, elapsed, quorum, view::View};

/// How long a kill or an eviction is reported after the member has restarted.
const REPORTED_FOR: Duration = Duration::from_secs(15 * 60);
const OF_CONTAINER: &str = "of the etcd container in spec.podTemplate";

pub(super) fn all(view: &View<'_>) -> impl Iterator<Item = Fact> {
    [memory(view), cpu(view.world), evicted(view)].into_iter().flatten()
}

fn memory(view: &View<'_>) -> Option<Fact> {
    let remedy = match view.world.platform {
        PlatformKind::Kubernetes => {
            &format!("raise resources.limits.memory and resources.requests.memory {OF_CONTAINER}")
        }
        PlatformKind::Hosts => "add memory to the host, or raise MemoryMax of quorate.service",
        PlatformKind::Local => "free memory on this machine, or raise the memory limit of `quorate up`",
    };
    let killed = names(view.world, |member| {
        member
            .resources
            .oom_killed
            .is_some_and(|at| !member.running() || elapsed(at, view.now) < REPORTED_FOR)
    });

    let (reason, problem) = if let Some(names) = killed {
        (Reason::OutOfMemory, format!("{names} ran out of memory"))
    } else if let Some(names) = short_of(view.world, Shortage::NearMemoryLimit) {
        (Reason::NearMemoryLimit, format!("the memory limit of {names} is almost reached"))
    } else {
        let names = short_of(view.world, Shortage::DatabaseExceedsMemory)?;
        (
            Reason::DatabaseExceedsMemory,
            format!("the memory limit of {names} leaves too little room to cache the database"),
        )
    };

    Some(Fact::new(MemoryPressure, true, reason, format!("{problem}: {remedy}")))
}

pub(super) fn cpu(world: &World) -> Option<Fact> {
    let mut problems = Vec::new();
    if let Some(names) = short_of(world, Shortage::Starved) {
        let message =
            format!("other processes starve {names} of CPU: raise resources.requests.cpu {OF_CONTAINER}");
        problems.push((Reason::CpuStarved, message));
    }
    if let Some(names) = short_of(world, Shortage::Throttled) {
        let message =
            format!("the CPU limit throttles {names}: raise or remove resources.limits.cpu {OF_CONTAINER}");
        problems.push((Reason::CpuThrottled, message));
    }

    Fact::from_problems(CpuPressure, problems)
}

/// Returns whether every quorum includes a starved voter, so that all writes wait for one.
pub(super) fn starves_quorum(view: &View<'_>) -> bool {
    let members = view.voters.iter().filter_map(|entry| entry.member);
    let starved = members
        .filter(|member| member.resources.shortages.contains(&Shortage::Starved))
        .count();
    view.voters.len() - starved < quorum(view.voters.len())
}

fn evicted(view: &View<'_>) -> Option<Fact> {
    let evictions = view.world.members.iter().filter_map(|member| {
        let eviction = member.resources.eviction.as_ref()?;
        if elapsed(eviction.at, view.now) >= REPORTED_FOR {
            return None;
        }

        let message = format!(
            "the kubelet evicted {} ({}): raise that resource in resources.requests and resources.limits {OF_CONTAINER}",
            member.name,
            eviction.message.trim_end_matches([' ', '.'])
        );
        Some((Reason::Evicted, message))
    });

    Fact::from_problems(Evicted, evictions)
}

fn short_of(world: &World, shortage: Shortage) -> Option<String> {
    names(world, |member| member.resources.shortages.contains(&shortage))
}

/// Lists the affected members, or returns `None` if there are none.
fn names(world: &World, is_affected: impl Fn(&Member) -> bool) -> Option<String> {
    let affected = world.members.iter().filter(|member| is_affected(member));
    let names: Vec<_> = affected.map(|member| member.name.0.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
