//! The Lease specs that are written to acquire, renew and release the Lease.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::{api::coordination::v1::LeaseSpec, apimachinery::pkg::apis::meta::v1::MicroTime};
use quorate_plan::status::MAX_AGE;
use serde_json::{Map, Value};

use super::{TERM, verdict::Record};

/// How many clusters fit into the 256 KiB of a Lease's annotations, with the longest names.
const MAX_OUTDATED: usize = 1500;

/// Returns the value of [`OUTDATED`](crate::labels::OUTDATED), or `None` to remove that annotation.
pub(super) fn outdated(unpublished: Vec<(String, Duration)>) -> Option<String> {
    let old = unpublished.into_iter().filter(|(_, age)| *age > MAX_AGE).take(MAX_OUTDATED);
    let ages: Map<_, _> = old.map(|(cluster, age)| (cluster, age.as_secs().into())).collect();
    if ages.is_empty() {
        return None;
    }

    Some(Value::from(ages).to_string())
}

/// Returns the spec with which `identity` acquires the Lease, or renews it if `identity` is already the holder.
pub(super) fn claim(before: Option<&Record>, identity: &str, now: Timestamp) -> LeaseSpec {
    let is_renewal = before.is_some_and(|record| record.holder() == identity);
    let old = before.map(|record| &record.spec);

    let acquire_time = match old.and_then(|spec| spec.acquire_time.clone()) {
        Some(time) if is_renewal => time,
        _ => MicroTime(now),
    };
    let transitions = match old.map(|spec| spec.lease_transitions.unwrap_or_default()) {
        Some(count) if is_renewal => count,
        Some(count) => count.saturating_add(1),
        None => 0,
    };

    LeaseSpec {
        holder_identity: Some(identity.to_owned()),
        lease_duration_seconds: i32::try_from(TERM.as_secs()).ok(),
        acquire_time: Some(acquire_time),
        renew_time: Some(MicroTime(next_renew_time(old, now))),
        lease_transitions: Some(transitions),
        ..LeaseSpec::default()
    }
}

/// Returns the spec that releases the Lease, as client-go writes it.
pub(super) fn release(before: &Record, now: Timestamp) -> LeaseSpec {
    LeaseSpec {
        holder_identity: Some(String::new()),
        lease_duration_seconds: Some(1),
        acquire_time: Some(MicroTime(now)),
        renew_time: Some(MicroTime(now)),
        lease_transitions: before.spec.lease_transitions,
        ..LeaseSpec::default()
    }
}

/// Returns a renewal time that differs from the previous one. Other replicas detect a renewal as a change, so
/// a stopped clock must not hide it.
fn next_renew_time(old: Option<&LeaseSpec>, now: Timestamp) -> Timestamp {
    // The API stores microseconds.
    let truncate = |time: Timestamp| Timestamp::from_microsecond(time.as_microsecond()).unwrap_or(time);
    let now = truncate(now);

    match old.and_then(|spec| spec.renew_time.as_ref()) {
        Some(MicroTime(last)) if truncate(*last) == now => now + SignedDuration::from_micros(1),
        _ => now,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn record(spec: LeaseSpec) -> Record {
        Record { uid: "1".into(), spec }
    }

    #[test]
    fn only_a_new_holder_changes_the_acquire_time_and_transition_count() {
        let first = record(claim(None, "a", at(1)));
        assert_eq!(first.spec.lease_transitions, Some(0));
        let renewed = record(claim(Some(&first), "a", at(3)));
        assert_eq!(
            (renewed.spec.lease_transitions, &renewed.spec.acquire_time),
            (Some(0), &first.spec.acquire_time)
        );
        assert_eq!(renewed.spec.renew_time, Some(MicroTime(at(3))));
        let taken = record(claim(Some(&renewed), "b", at(20)));
        assert_eq!((taken.spec.lease_transitions, taken.holder()), (Some(1), "b"));
        assert_eq!(taken.spec.acquire_time, Some(MicroTime(at(20))));
        let released = record(release(&taken, at(21)));
        assert_eq!((released.holder(), released.spec.lease_duration_seconds), ("", Some(1)));
        assert_eq!(claim(Some(&released), "b", at(22)).lease_transitions, Some(2));
    }

    #[test]
    fn a_renewal_changes_the_lease_even_if_the_clock_has_not_advanced() {
        let first = record(claim(None, "a", at(1)));
        let second = record(claim(Some(&first), "a", at(1)));
        assert_ne!(first, second);
        assert_ne!(second, record(claim(Some(&second), "a", at(1))));
    }
}
