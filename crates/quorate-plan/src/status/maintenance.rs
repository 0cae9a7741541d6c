//! What people are told of a database that is full, or is heading for trouble.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};

use super::{AT_RISK, amount, fact::Fact};
use crate::{Decision, World, elapsed, maintenance::quota};

/// How long before it happens trouble is told.
const NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);
/// By how much a member's clock may be off. Asking for it takes time too.
const DRIFT: SignedDuration = SignedDuration::from_secs(10);

/// The condition that warns in time. A cluster has it only while there is something to say.
pub(super) fn at_risk(world: &World, now: Timestamp) -> Option<Fact> {
    let findings = &world.findings;
    let mut risks = Vec::new();
    if let Some(quota) = quota(&world.desired.options)
        && let Some((daily, left)) = findings.growth(quota).filter(|(_, left)| *left < NOTICE)
    {
        let days = left.as_secs_f64() / 86_400.0;
        let words = format!(
            "the data grows by {} a day, and fills the quota of {} in {days:.1} days",
            amount(daily),
            amount(quota)
        );
        risks.push(("FillingUp", words));
    }
    // Quorate replaces every other authority by itself.
    let taken_over =
        world.certificates.client.authorities.last().filter(|one| world.record.took_over(&one.id));
    if let Some(until) = taken_over.map(|one| one.until).filter(|until| elapsed(now, *until) < NOTICE) {
        let words = format!(
            "the client authority of the old members ends at {until:.0}: give clients EtcdUsers, then run `quorate rotate-certificates`"
        );
        risks.push(("AuthorityEnds", words));
    }
    for one in &world.incarnations {
        let name = &one.name;
        if let Some((_, Some(why))) = findings.defragmented.get(name) {
            risks.push(("DefragmentFailed", format!("{name} could not be defragmented: {why}")));
        }
        if findings.slow_disks.contains(name) {
            risks.push((
                "SlowDisk",
                format!("the disk of {name} takes over half a second for more than 1 % of the writes"),
            ));
        }
        if one.ahead.is_some_and(|ahead| ahead.abs() > DRIFT) {
            risks.push((
                "ClocksDiffer",
                format!("the clock of {name} is more than {DRIFT:#} off that of the operator"),
            ));
        }
    }
    let (reasons, words): (Vec<_>, Vec<_>) = risks.into_iter().unzip();
    Some(Fact::new(AT_RISK, true, reasons.first()?, words.join("; ")))
}

/// What a person can do under NOSPACE, once nothing more happens by itself.
pub(super) fn way_out(world: &World, decision: &Decision) -> Option<String> {
    if !world.is_full() || *decision != Decision::Settled {
        return None;
    }
    if !world.desired.maintenance.make_space {
        return Some("spec.maintenance.makeSpace is Never, so compact, defragment and disarm by hand".into());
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
        format!(" (most keys and values: {})", largest.join(", "))
    };
    Some(format!(
        "the keys and the history that the spec keeps fill the quota of {}{largest}. Raise spec.etcd.quotaBackendBytes, which \
         loses nothing and takes more memory; or keep less history by spec.etcd.autoCompactionRetention, so that watches can't \
         begin as far back; or delete keys and run `etcdctl compact`. Writes are let in by themselves then",
        amount(quota(&world.desired.options)?)
    ))
}
