//! Decides whether a member's database is worth defragmenting, and when.

use std::time::Duration;

use jiff::Timestamp;

use crate::{
    maintenance::nearly_reaches_quota,
    world::{Member, Report, World, waited},
};

/// The minimum database file size for defragmentation, in bytes. This is OpenShift's threshold.
const MIN_FILE_SIZE: i64 = 100_000_000;
/// The minimum percentage of free space for defragmentation. This is OpenShift's threshold.
const MIN_FREE_PERCENT: i64 = 45;
/// The minimum percentage of free space for another defragmentation while NOSPACE is raised.
const MIN_FREE_PERCENT_WHEN_FULL: i64 = 5;
/// The minimum interval between routine defragmentations of a member, and before retrying a failed one.
const PAUSE: Duration = Duration::from_secs(600);
/// How long after a scheduled time the routine defragmentation of a member may begin. A window that is missed is not
/// made up for, because the pause would then fall into the hours that the schedule is meant to protect.
pub const WINDOW: Duration = Duration::from_hours(1);

/// Returns whether a member should be defragmented, either routinely or to clear the NOSPACE alarm.
pub fn is_due(world: &World, member: &Member, now: Timestamp) -> bool {
    member.report.as_ref().is_some_and(|report| {
        is_routine_due(world, member, report, now) || may_reclaim_space(world, member, report, now)
    })
}

/// Returns whether the routine defragmentation of a member may begin.
pub(crate) fn is_routine_due(world: &World, member: &Member, report: &Report, now: Timestamp) -> bool {
    is_fragmented(world, member, report, now) && !waits_for_window(world, member, report, now)
}

/// Returns the start of the window that a fragmented member waits for.
pub(crate) fn postponed_until(world: &World, now: Timestamp) -> Option<Timestamp> {
    for member in &world.members {
        if let Some(report) = &member.report
            && is_fragmented(world, member, report, now)
            && waits_for_window(world, member, report, now)
        {
            return world.findings.window;
        }
    }

    None
}

fn waits_for_window(world: &World, member: &Member, report: &Report, now: Timestamp) -> bool {
    let has_schedule = world.desired.maintenance.defragment_schedule.is_some();
    let is_open = world.findings.window.is_some_and(|start| start <= now);
    has_schedule && !is_open && !is_near_quota(member, report)
}

/// Returns whether a member has enough free space for a routine defragmentation.
fn is_fragmented(world: &World, member: &Member, report: &Report, now: Timestamp) -> bool {
    let last_run = world.findings.defragmented.get(&member.name);
    let is_pause_over = last_run.is_none_or(|(at, _)| waited(*at, now) >= PAUSE);

    world.desired.maintenance.defragment
        && report.db_size >= MIN_FILE_SIZE
        && unused_percent(report) >= MIN_FREE_PERCENT
        && is_pause_over
}

/// Returns whether defragmenting a member may help to clear the NOSPACE alarm.
pub(crate) fn may_reclaim_space(world: &World, member: &Member, report: &Report, now: Timestamp) -> bool {
    let may_help = match world.findings.defragmented.get(&member.name) {
        // etcd counts pages as free only after a later write, and writes are blocked, so defragment regardless.
        None => true,
        Some((at, Some(_failure))) => waited(*at, now) >= PAUSE,
        Some((_, None)) => unused_percent(report) >= MIN_FREE_PERCENT_WHEN_FULL,
    };

    world.desired.maintenance.make_space && world.is_full() && is_near_quota(member, report) && may_help
}

/// Returns the percentage of the database file that is not in use.
pub(crate) fn unused_percent(report: &Report) -> i64 {
    let unused = report.db_size - report.db_size_in_use;
    (unused * 100).checked_div(report.db_size).unwrap_or_default()
}

/// Returns whether the database file has reached 90% of the member's quota.
pub(crate) fn is_near_quota(member: &Member, report: &Report) -> bool {
    nearly_reaches_quota(&member.options, report.db_size)
}
