//! Decides from samples of etcd's CPU and memory whether the member has a shortage.
//!
//! A shortage begins after several samples above a threshold, and ends after more samples below a lower threshold.
//! A burst therefore does not change the cluster's status, and a member close to a threshold does not flap.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::{collections::BTreeSet, time::Duration};

use quorate_plan::Shortage;
use quorate_util::cgroup::Throttling;

/// The time between two samples.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const SAMPLES_TO_BEGIN: u32 = 3;
const SAMPLES_TO_END: u32 = 6;

/// The percentage of the memory limit that is in use.
const MEMORY: Thresholds = Thresholds { begin: 90, end: 85 };
/// The percentage of the scheduler's periods in which the CPU limit was reached.
const THROTTLED: Thresholds = Thresholds { begin: 50, end: 25 };
/// The milliseconds that a thread waits for a CPU on average. One write needs dozens of turns on a CPU, so
/// writes time out from about 7 ms. With the default requests, a member on a busy node waits less than 1 ms.
const STARVED: Thresholds = Thresholds { begin: 5, end: 3 };

struct Thresholds {
    begin: u64,
    end: u64,
}

/// The memory in use and the cumulative CPU counters at one time.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Sample {
    /// The bytes that the kernel cannot reclaim.
    pub memory: u64,
    /// The page cache that the database needs. The kernel reclaims it instead of killing etcd, but then every hash and
    /// large read waits for the disk.
    pub database: u64,
    pub memory_limit: Option<u64>,
    /// Whether etcd's live heap has outgrown `GOMEMLIMIT`, so that its garbage collector runs constantly.
    pub heap_is_full: bool,
    pub throttling: Throttling,
    /// How long etcd's threads were runnable without running.
    pub cpu_wait: Duration,
    /// How often one of those threads got a CPU.
    pub time_slices: u64,
}

/// The shortages of one member.
#[derive(Debug, Default)]
pub(super) struct Pressure {
    previous: Sample,
    memory: Hysteresis,
    database: Hysteresis,
    throttled: Hysteresis,
    starved: Hysteresis,
}

impl Pressure {
    /// Takes the next sample into account, and returns the current shortages.
    pub(crate) fn update(&mut self, sample: Sample) -> BTreeSet<Shortage> {
        let previous = std::mem::replace(&mut self.previous, sample);
        let mut shortages = BTreeSet::new();
        self.update_memory(&sample, &mut shortages);
        self.update_cpu(&previous, &sample, &mut shortages);
        shortages
    }

    fn update_memory(&mut self, sample: &Sample, shortages: &mut BTreeSet<Shortage>) {
        let limit = sample.memory_limit.unwrap_or_default();
        let percent = if sample.heap_is_full {
            100
        } else {
            ratio(100 * sample.memory, limit)
        };
        let percent_with_database = ratio(100 * (sample.memory + sample.database), limit);

        let is_near_limit = self.memory.update(percent, MEMORY);
        let lacks_page_cache = self.database.update(percent_with_database, MEMORY);
        if is_near_limit {
            shortages.insert(Shortage::NearMemoryLimit);
        } else if lacks_page_cache {
            shortages.insert(Shortage::DatabaseExceedsMemory);
        }
    }

    fn update_cpu(&mut self, previous: &Sample, sample: &Sample, shortages: &mut BTreeSet<Shortage>) {
        // The counters decrease when a thread exits.
        let periods = sample.throttling.periods.saturating_sub(previous.throttling.periods);
        let throttled_periods = sample.throttling.throttled.saturating_sub(previous.throttling.throttled);
        let time_slices = sample.time_slices.saturating_sub(previous.time_slices);
        let wait_ms = sample.cpu_wait.as_millis().saturating_sub(previous.cpu_wait.as_millis()) as u64;

        let mut throttled_percent = ratio(100 * throttled_periods, periods);
        let mut average_wait_ms = ratio(wait_ms, time_slices);
        // A throttled thread waits too, but a higher request would not help it. A long wait then counts against the limit.
        if throttled_percent >= THROTTLED.end {
            if average_wait_ms >= STARVED.begin {
                throttled_percent = THROTTLED.begin;
            }
            average_wait_ms = 0;
        }

        let is_throttled = self.throttled.update(throttled_percent, THROTTLED);
        let is_starved = self.starved.update(average_wait_ms, STARVED);
        if is_throttled {
            shortages.insert(Shortage::Throttled);
        }
        if is_starved {
            shortages.insert(Shortage::Starved);
        }
    }
}

/// Returns 0 if `whole` is 0.
fn ratio(part: u64, whole: u64) -> u64 {
    part.checked_div(whole).unwrap_or_default()
}

#[derive(Debug, Default)]
struct Hysteresis {
    active: bool,
    /// The number of consecutive samples that contradict `active`.
    contradictions: u32,
}

impl Hysteresis {
    fn update(&mut self, value: u64, Thresholds { begin, end }: Thresholds) -> bool {
        let contradicts = if self.active { value < end } else { value >= begin };
        let needed = if self.active { SAMPLES_TO_END } else { SAMPLES_TO_BEGIN };

        self.contradictions = if contradicts { self.contradictions + 1 } else { 0 };
        if self.contradictions == needed {
            *self = Self { active: !self.active, contradictions: 0 };
        }
        self.active
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_is_ignored_and_a_shortage_ends_only_well_below_its_threshold() {
        let mut pressure = Pressure::default();
        let mut short_after = |percent, samples| {
            let sample = Sample { memory: percent, memory_limit: Some(100), ..Sample::default() };
            (0..samples).fold(false, |_, _| pressure.update(sample) == [Shortage::NearMemoryLimit].into())
        };
        assert!(!short_after(99, 2) && !short_after(87, 20) && !short_after(99, 2));
        assert!(short_after(99, 1) && short_after(87, 20) && short_after(10, 5));
        assert!(!short_after(10, 1));
    }

    #[test]
    fn a_full_heap_is_a_shortage_below_the_threshold_of_the_container() {
        let mut pressure = Pressure::default();
        let sample = Sample { memory: 80, memory_limit: Some(100), heap_is_full: true, ..Sample::default() };
        assert_eq!([(); 3].map(|()| pressure.update(sample).len()), [0, 0, 1]);
    }

    #[test]
    fn the_database_must_fit_beside_the_heap() {
        for (limit, expected) in [(384, Some(Shortage::DatabaseExceedsMemory)), (512, None)] {
            let mut pressure = Pressure::default();
            let sample =
                Sample { memory: 100, database: 281, memory_limit: Some(limit), ..Sample::default() };
            let [.., found] = [(); 3].map(|()| pressure.update(sample));
            assert_eq!(found, expected.into_iter().collect());
        }
    }

    /// The waits are consecutive samples of one member beside two busy Pods, at 50 puts a second.
    #[test]
    fn a_member_is_starved_whenever_its_clients_fail() {
        for (request, waits_in_microseconds, puts_failed) in [
            ("default", [300, 400, 400], false),
            ("30m", [4500, 5200, 4800], false),
            ("20m", [7500, 8100, 7300], true),
            ("10m", [13_000, 7100, 6100], true),
        ] {
            let (mut pressure, mut sample) = (Pressure::default(), Sample::default());
            let [.., found] = waits_in_microseconds.map(|wait| {
                sample.cpu_wait += Duration::from_micros(1000 * wait);
                sample.time_slices += 1000;
                pressure.update(sample)
            });
            assert_eq!(found.contains(&Shortage::Starved), puts_failed, "{request}");
        }
    }

    #[test]
    fn waiting_for_a_cpu_is_attributed_to_the_limit_or_to_other_processes() {
        for (wait_ms, throttled, expected) in [
            (1, 2, None),
            (80, 0, Some(Shortage::Starved)),
            (80, 45, Some(Shortage::Throttled)),
            (80, 18, Some(Shortage::Throttled)),
            (1, 18, None),
        ] {
            let mut pressure = Pressure::default();
            let sample = |n: u64| Sample {
                memory: 1 << 40,
                database: 1 << 40,
                memory_limit: None,
                heap_is_full: false,
                throttling: Throttling { periods: 50 * n, throttled: throttled * n },
                cpu_wait: Duration::from_millis(100 * wait_ms * n),
                time_slices: 100 * n,
            };
            let found = (1..=3).fold(BTreeSet::new(), |_, n| pressure.update(sample(n)));
            assert_eq!(found, expected.into_iter().collect());
        }
    }
}
