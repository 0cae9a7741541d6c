//! The `AtRisk` condition, and the advice for a full database.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::{ConditionType::AtRisk, Reason, amount, fact::Fact, placement};
use crate::{
    Decision, EtcdVersion, Member, World, advisories,
    configuration::options_in_effect,
    elapsed,
    maintenance::{Findings, quota},
    space,
    view::View,
};

/// How far in advance a predicted problem is reported.
const NOTICE_PERIOD: Duration = Duration::from_secs(14 * 24 * 3600);
/// The tolerated clock skew of a member. It allows for the latency of reading the clock.
const MAX_CLOCK_SKEW: SignedDuration = SignedDuration::from_secs(10);

/// Returns the `AtRisk` condition, or `None` if there is no risk to report.
pub(super) fn at_risk(view: &View<'_>) -> Option<Fact> {
    let world = view.world;

    let mut risks = Vec::new();
    if let Some(message) = space::warning(world) {
        risks.push((Reason::FillingUp, message));
    }
    if let Some(message) = growth_warning(world) {
        risks.push((Reason::FillingUp, message));
    }
    if let Some(message) = ca_expiry_warning(world, view.now) {
        risks.push((Reason::AuthorityEnds, message));
    }
    for member in &world.members {
        risks.extend(member_risks(&world.findings, member));
    }
    risks.extend(placement::risk(view));

    let has_auth = has_auth(world);
    if let Some(message) = advisories::warning(running_versions(world), has_auth) {
        // The first risk gives the reason. Without authentication, every other risk is more urgent.
        let position = if has_auth { 0 } else { risks.len() };
        risks.insert(position, (Reason::VulnerableVersion, message));
    }

    Fact::from_problems(AtRisk, risks)
}

fn growth_warning(world: &World) -> Option<String> {
    let quota = quota(&options_in_effect(world))?;
    let (daily_growth, time_left) = world.findings.growth(quota)?;
    if time_left >= NOTICE_PERIOD {
        return None;
    }

    let days = time_left.as_secs_f64() / 86_400.0;
    Some(format!(
        "the database is growing by {} per day and will reach its quota of {} in {days:.1} days",
        amount(daily_growth),
        amount(quota)
    ))
}

/// Only an imported client CA needs a warning. Quorate rotates its other CAs automatically.
fn ca_expiry_warning(world: &World, now: Timestamp) -> Option<String> {
    let ca = world.certificates.client.authorities.last()?;
    let until = ca.until;
    if !world.is_imported_ca(&ca.id) || elapsed(now, until) >= NOTICE_PERIOD {
        return None;
    }

    Some(format!(
        "the client CA imported from the source cluster expires at {until:.0}: create EtcdUsers for its \
         clients, and then run `quorate rotate-certificates`"
    ))
}

fn member_risks(findings: &Findings, member: &Member) -> Vec<(Reason, String)> {
    let name = &member.name;

    let mut risks = Vec::new();
    if let Some((_, Some(reason))) = findings.defragmented.get(name)
        && findings.postponed(name).is_none()
    {
        risks.push((Reason::DefragmentFailed, format!("failed to defragment {name}: {reason}")));
    }
    if findings.slow_disks.contains(name) {
        let message = format!("the disk of {name} is slow: more than 1% of its fsync calls take over 500 ms");
        risks.push((Reason::SlowDisk, message));
    }
    if member.clock_offset.is_some_and(|offset| offset.abs() > MAX_CLOCK_SKEW) {
        let message =
            format!("the clock of {name} differs from the operator's clock by more than {MAX_CLOCK_SKEW:#}");
        risks.push((Reason::ClocksDiffer, message));
    }

    risks
}

/// Returns whether authentication is enabled, or is expected to be while that cannot be observed.
fn has_auth(world: &World) -> bool {
    if let Some(store) = &world.auth {
        return store.enabled;
    }

    world.desired.auth == Some(true)
        || world.missing_role.is_some()
        || world.record.open_join().is_some_and(|join| join.made_admin)
}

/// Returns the versions that the members report, or the configured versions if no member reports one.
fn running_versions(world: &World) -> Vec<EtcdVersion> {
    let own_reports = world.members.iter().map(|member| &member.report);
    let reports = own_reports
        .chain(world.source_members.iter().map(|member| &member.report))
        .flatten();
    let reported: Vec<_> = reports.filter_map(|report| advisories::release(&report.version)).collect();
    if !reported.is_empty() {
        return reported;
    }

    world.members.iter().map(|member| member.version).collect()
}

/// Returns advice for clearing the NOSPACE alarm, once automatic recovery can do nothing more.
pub(super) fn remedy(world: &World, decision: &Decision) -> Option<String> {
    if !world.is_full() || *decision != Decision::Settled {
        return None;
    }
    if !world.desired.maintenance.make_space {
        return Some(
            "spec.maintenance.makeSpace is Never, so you must compact, defragment and disarm the alarm \
             manually"
                .into(),
        );
    }

    let largest: Vec<_> = world
        .findings
        .largest
        .iter()
        .map(|(prefix, bytes)| format!("{prefix:?} {}", amount(*bytes)))
        .collect();
    let largest = if largest.is_empty() {
        String::new()
    } else {
        format!(" (largest prefixes: {})", largest.join(", "))
    };

    Some(format!(
        "the keys and the retained history fill the quota of {}{largest}. Raise spec.etcd.quotaBackendBytes \
         (keeps all data, uses more memory), lower spec.etcd.autoCompactionRetention (watches cannot start \
         as far back), or delete keys and run `etcdctl compact`. Writes then resume automatically",
        amount(quota(&options_in_effect(world))?)
    ))
}
