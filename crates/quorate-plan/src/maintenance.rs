//! The care of the database: what the spec allows of it, what was found out for it, and when it pays.

use std::{collections::BTreeMap, time::Duration};

use jiff::{SignedDuration, Timestamp};

use super::{name::MemberName, options::EtcdOptions};

/// The alarm of a member whose database file has reached the quota.
pub const NOSPACE: &str = "NOSPACE";
/// etcd's default of `--quota-backend-bytes` (`etcdserver.DefaultQuotaBytes`).
pub const DEFAULT_QUOTA: i64 = 2 << 30;
/// Growth is told of no shorter time: a compaction each hour makes a saw of the size.
const LEAST_SPAN: SignedDuration = SignedDuration::from_hours(4);

/// What is done without a person.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Maintenance {
    /// Members are defragmented when that pays.
    pub defragment: bool,
    /// Under the alarm NOSPACE, space is made and the alarm disarmed.
    pub make_space: bool,
    /// A member is replaced whose data differs from that of a quorum.
    pub replace_corrupt: bool,
}

/// What the engine has found out beside the members' reports. The next engine begins without it, which costs time and no data.
#[derive(Debug, Clone, Default)]
pub struct Findings {
    /// The member that defragments now. It answers no call meanwhile.
    pub defragmenting: Option<MemberName>,
    /// When each member was defragmented since the last compaction, and why that failed.
    pub defragmented: BTreeMap<MemberName, (Timestamp, Option<String>)>,
    /// Up to which revision etcd has compacted; asked only under NOSPACE.
    pub compacted: Option<i64>,
    /// The prefixes with the most bytes; counted only under NOSPACE.
    pub largest: Vec<(String, i64)>,
    /// How the database was during the last day, the oldest first.
    pub samples: Vec<Sample>,
    /// The members whose disks were slow between the last two samples.
    pub slow_disks: Vec<MemberName>,
    /// When all voters were last found to hold the same data.
    pub agreed: Option<Timestamp>,
}

/// The database at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sample {
    /// When.
    pub at: Timestamp,
    /// Its revision.
    pub revision: i64,
    /// The bytes in use.
    pub in_use: i64,
}

/// How often a member's process has synced its log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Syncs {
    /// In all.
    pub all: u64,
    /// For more than half a second, which is half of etcd's election timeout.
    pub slow: u64,
}

impl Syncs {
    /// Whether more than one in a hundred were slow since an earlier count. A single one says little.
    pub fn slow_since(self, before: Self) -> bool {
        // Another process counts from zero.
        let before = if self.all < before.all { Self::default() } else { before };
        let slow = self.slow.saturating_sub(before.slow);
        slow > 1 && slow * 100 > self.all - before.all
    }
}

/// The size of the file at which etcd stops writes; `None` when there is no limit.
pub fn quota(options: &EtcdOptions) -> Option<i64> {
    match options.quota_backend_bytes {
        None | Some(0) => Some(DEFAULT_QUOTA),
        Some(bytes) => (bytes > 0).then_some(bytes),
    }
}

impl Findings {
    /// The newest revision that the retention of the options is known to give up. Without one, all history is kept.
    pub(super) fn expendable(&self, options: &EtcdOptions, revision: i64, now: Timestamp) -> Option<i64> {
        let retention = options.auto_compaction_retention.as_deref()?;
        let number = retention.parse::<i64>().ok();
        if options.auto_compaction_mode.as_deref() == Some("revision") {
            return number.filter(|kept| *kept > 0).map(|kept| revision - kept);
        }
        let hours = number.map(|hours| SignedDuration::from_secs(hours.saturating_mul(3600)));
        let kept = hours.or_else(|| retention.parse().ok()).filter(SignedDuration::is_positive)?;
        self.samples.iter().rev().find(|one| now.duration_since(one.at) >= kept).map(|one| one.revision)
    }

    /// By how many bytes a day the data grows, and how long it takes to this size then.
    pub(super) fn growth(&self, limit: i64) -> Option<(i64, Duration)> {
        const DAY: i64 = 24 * 3600;
        let (early, late) = self.samples.split_at(self.samples.len() / 2);
        let (first, middle, last) = (early.first()?, late.first()?, late.last()?);
        if last.at.duration_since(first.at) < LEAST_SPAN {
            return None;
        }
        // The least of each half is what no compaction takes away.
        let least = |half: &[Sample]| half.iter().map(|one| one.in_use).min();
        let grown = least(late)? - least(early)?;
        let daily = grown.saturating_mul(DAY).checked_div(middle.at.duration_since(first.at).as_secs())?;
        let left = (limit - last.in_use).max(0).saturating_mul(DAY).checked_div(daily.max(0))?;
        Some((daily, Duration::from_secs(left.cast_unsigned())))
    }
}
