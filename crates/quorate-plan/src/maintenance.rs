//! Database maintenance: the tasks that the spec enables, and the measurements that they rely on.

use std::{collections::BTreeMap, time::Duration};

use jiff::{SignedDuration, Timestamp};

use super::{name::MemberName, options::EtcdOptions};

/// The alarm that etcd raises when a member's database file reaches the quota.
pub const NOSPACE: &str = "NOSPACE";
/// etcd's default of `--quota-backend-bytes` (`etcdserver.DefaultQuotaBytes`).
pub const DEFAULT_QUOTA: i64 = 2 << 30;
/// The shortest period over which growth is estimated. Hourly compaction makes the size follow a sawtooth.
const MIN_GROWTH_SPAN: SignedDuration = SignedDuration::from_hours(4);
/// The entry of [`Findings::defragmented`] for a member that is left out because it sends a snapshot.
const SENDS_SNAPSHOT: &str = "it is sending a snapshot";

/// The maintenance tasks that run automatically.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Maintenance {
    /// Whether to defragment members that have enough free space to reclaim.
    pub defragment: bool,
    /// The cron schedule that opens the [windows](crate::defragmentation::WINDOW) for routine defragmentation.
    pub defragment_schedule: Option<String>,
    /// Whether to reclaim space and disarm the alarm when NOSPACE is raised.
    pub make_space: bool,
    /// Whether to replace a member whose data differs from that of a quorum.
    pub replace_corrupt: bool,
}

/// What the reconciler has measured in addition to the members' reports. It is kept in memory only: losing it
/// in a restart costs time but no data.
#[derive(Debug, Clone, Default)]
pub struct Findings {
    /// The member that is being defragmented. It responds to no requests until it is done.
    pub defragmenting: Option<MemberName>,
    /// For each member that was defragmented since the last compaction: the time, and the error if it failed.
    pub defragmented: BTreeMap<MemberName, (Timestamp, Option<String>)>,
    /// The start of the window for routine defragmentation that is open, or else of the next one.
    pub window: Option<Timestamp>,
    /// etcd's compact revision. Queried only while NOSPACE is raised.
    pub compacted: Option<i64>,
    /// The key prefixes that use the most bytes. Measured only while NOSPACE is raised.
    pub largest: Vec<(String, i64)>,
    /// The database samples of the last day, oldest first.
    pub samples: Vec<Sample>,
    /// The members whose disks were slow between the last two samples.
    pub slow_disks: Vec<MemberName>,
    /// When the hashes of all voters last matched.
    pub agreed: Option<Timestamp>,
}

/// A measurement of the database.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sample {
    /// When the sample was taken.
    pub at: Timestamp,
    /// The etcd revision.
    pub revision: i64,
    /// The bytes in use.
    pub in_use: i64,
}

/// The fsync counters of a member's write-ahead log, since its process started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FsyncCounters {
    /// The total number of syncs.
    pub all: u64,
    /// The number of syncs that took over 500 ms, which is half of etcd's default election timeout.
    pub slow: u64,
}

impl FsyncCounters {
    /// Returns whether more than 1% of the syncs since `before` were slow. A single slow sync is ignored.
    pub fn slow_since(self, before: Self) -> bool {
        // The counters restart from zero with a new process.
        let before = if self.all < before.all { Self::default() } else { before };
        let slow = self.slow.saturating_sub(before.slow);
        slow > 1 && slow * 100 > self.all - before.all
    }
}

/// Returns the database size at which etcd rejects writes, or `None` if there is no limit.
pub fn quota(options: &EtcdOptions) -> Option<i64> {
    match options.quota_backend_bytes {
        None | Some(0) => Some(DEFAULT_QUOTA),
        Some(bytes) if bytes > 0 => Some(bytes),
        Some(_) => None,
    }
}

/// Returns whether a database of this size has reached 90% of the quota in `options`.
pub(crate) fn nearly_reaches_quota(options: &EtcdOptions, database_size: i64) -> bool {
    quota(options).is_some_and(|quota| database_size >= quota / 10 * 9)
}

impl Findings {
    /// Postpones the defragmentation of a member that is due and has been sending a snapshot since `since`.
    /// etcd would wait for the snapshot while it holds all locks, and the member would respond to nothing.
    pub fn postpone(&mut self, member: MemberName, since: Timestamp) {
        self.defragmented.insert(member, (since, Some(SENDS_SNAPSHOT.into())));
    }

    /// Returns since when a snapshot has postponed the defragmentation of a member.
    pub(crate) fn postponed(&self, member: &MemberName) -> Option<Timestamp> {
        let (since, reason) = self.defragmented.get(member)?;
        (reason.as_deref() == Some(SENDS_SNAPSHOT)).then_some(*since)
    }

    /// Returns the newest revision that the auto-compaction retention is known to allow compacting to.
    /// Returns `None` without a retention, because all history is kept then.
    pub(super) fn compactable_revision(
        &self,
        options: &EtcdOptions,
        revision: i64,
        now: Timestamp,
    ) -> Option<i64> {
        let retention = options.auto_compaction_retention.as_deref()?;
        let number = retention.parse::<i64>().ok();
        if options.auto_compaction_mode.as_deref() == Some("revision") {
            return number.filter(|retained| *retained > 0).map(|retained| revision - retained);
        }

        let retained = match number {
            Some(hours) => SignedDuration::from_secs(hours.saturating_mul(3600)),
            None => retention.parse().ok()?,
        };
        if !retained.is_positive() {
            return None;
        }

        self.samples
            .iter()
            .rev()
            .find(|sample| now.duration_since(sample.at) >= retained)
            .map(|sample| sample.revision)
    }

    /// Returns the growth of the data in bytes per day, and the time until it reaches `limit` bytes.
    pub(super) fn growth(&self, limit: i64) -> Option<(i64, Duration)> {
        const DAY: i64 = 24 * 3600;

        let (early, late) = self.samples.split_at(self.samples.len() / 2);
        let first = early.first()?;
        let middle = late.first()?;
        let last = late.last()?;
        if last.at.duration_since(first.at) < MIN_GROWTH_SPAN {
            return None;
        }

        // The minimum of each half approximates the size that remains after compaction.
        let min_size = |half: &[Sample]| half.iter().map(|sample| sample.in_use).min();
        let growth = min_size(late)? - min_size(early)?;
        let seconds = middle.at.duration_since(first.at).as_secs();
        let daily_growth = growth.saturating_mul(DAY).checked_div(seconds)?;

        let bytes_left = (limit - last.in_use).max(0);
        let seconds_left = bytes_left.saturating_mul(DAY).checked_div(daily_growth.max(0))?;
        Some((daily_growth, Duration::from_secs(seconds_left.cast_unsigned())))
    }
}
