//! The `AtRisk` condition, and the advice for a full database.

use std::time::Duration;

use jiff::SignedDuration;

use super::{ConditionType::AtRisk, Reason, amount, fact::Fact, placement};
use crate::{
    Decision, EtcdVersion, World, advisories, configuration::options_in_effect, elapsed, maintenance::quota,
    space, view::View,
};

/// How far in advance a predicted problem is reported.
const NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);
/// The tolerated clock skew of a member. It allows for the latency of reading the clock.
const DRIFT: SignedDuration = SignedDuration::from_secs(10);

/// Returns the `AtRisk` condition, or `None` if there is no risk to report.
pub(super) fn at_risk(view: &View<'_>) -> Option<Fact> {
    let (world, now) = (view.world, view.now);
    let findings = &world.findings;
    let mut risks = Vec::from_iter(space::warning(world).map(|message| (Reason::FillingUp, message)));
    if let Some(quota) = quota(&options_in_effect(world))
        && let Some((daily, left)) = findings.growth(quota).filter(|(_, left)| *left < NOTICE)
    {
        let days = left.as_secs_f64() / 86_400.0;
        let message = format!(
            "the database is growing by {} per day and will reach its quota of {} in {days:.1} days",
            amount(daily),
            amount(quota)
        );
        risks.push((Reason::FillingUp, message));
    }
    // Only an imported client CA needs a warning. Quorate rotates its other CAs automatically.
    let imported_ca = world
        .certificates
        .client
        .authorities
        .last()
        .filter(|ca| world.is_imported_ca(&ca.id));
    if let Some(until) = imported_ca.map(|ca| ca.until).filter(|until| elapsed(now, *until) < NOTICE) {
        let message = format!(
            "the client CA imported from the source cluster expires at {until:.0}: create EtcdUsers for its \
             clients, and then run `quorate rotate-certificates`"
        );
        risks.push((Reason::AuthorityEnds, message));
    }
    for member in &world.incarnations {
        let name = &member.name;
        if let Some((_, Some(reason))) = findings.defragmented.get(name)
            && findings.postponed(name).is_none()
        {
            risks.push((Reason::DefragmentFailed, format!("failed to defragment {name}: {reason}")));
        }
        if findings.slow_disks.contains(name) {
            risks.push((
                Reason::SlowDisk,
                format!("the disk of {name} is slow: more than 1% of its fsync calls take over 500 ms"),
            ));
        }
        if member.clock_offset.is_some_and(|ahead| ahead.abs() > DRIFT) {
            risks.push((
                Reason::ClocksDiffer,
                format!("the clock of {name} differs from the operator's clock by more than {DRIFT:#}"),
            ));
        }
    }
    risks.extend(placement::risk(view));
    let has_auth = has_auth(world);
    if let Some(message) = advisories::warning(running_versions(world), has_auth) {
        // The first risk gives the reason. Without authentication, every other risk is more urgent.
        risks.insert(if has_auth { 0 } else { risks.len() }, (Reason::VulnerableVersion, message));
    }
    Fact::of_problems(AtRisk, risks)
}

/// Returns whether authentication is enabled, or is expected to be while that cannot be observed.
fn has_auth(world: &World) -> bool {
    let is_expected = || {
        world.desired.auth == Some(true)
            || world.missing_role.is_some()
            || world.record.open_join().is_some_and(|join| join.made_admin)
    };
    world.auth.as_ref().map_or_else(is_expected, |store| store.enabled)
}

/// Returns the versions that the members report, or the configured versions if no member reports one.
fn running_versions(world: &World) -> Vec<EtcdVersion> {
    let own_reports = world.incarnations.iter().map(|member| &member.report);
    let reports = own_reports.chain(world.old.iter().map(|member| &member.report)).flatten();
    let reported: Vec<_> = reports.filter_map(|report| advisories::release(&report.version)).collect();
    match reported.is_empty() {
        true => world.incarnations.iter().map(|member| member.version).collect(),
        false => reported,
    }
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
