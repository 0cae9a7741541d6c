//! Edits of the quota, given the size of the database.

use super::builder::*;
use crate::{ProblemKind, World, quota::restrict};

const MB: i64 = 1_000_000;

/// Returns a cluster whose members have these quotas and report this size, with `desired` in the spec.
fn with_quotas(current: [Option<i64>; 3], desired: Option<i64>, size: i64) -> World {
    cluster(3, 3).with(|world| {
        world.desired.options.quota_backend_bytes = desired;
        for (member, quota) in world.members.iter_mut().zip(current) {
            member.options.quota_backend_bytes = quota;
            member.report.as_mut().unwrap().db_size = size;
        }
    })
}

#[test]
fn only_a_lower_quota_that_the_database_nearly_fills_is_rejected() {
    let small = Some(20 * MB);
    let large = Some(8000 * MB);
    for (case, current, desired, size, is_rejected) in [
        ("below the size", [None; 3], small, 30 * MB, true),
        ("just above the size", [None; 3], small, 19 * MB, true),
        ("with room", [None; 3], small, 10 * MB, false),
        ("the field is removed", [large; 3], None, 3000 * MB, true),
        ("0 is the default", [large; 3], Some(0), 3000 * MB, true),
        ("there was no limit", [Some(-1); 3], large, 9000 * MB, true),
        ("the limit is lifted", [small; 3], Some(-1), 30 * MB, false),
        ("a full cluster keeps its quota", [small; 3], small, 30 * MB, false),
        ("a raise that is too small", [small; 3], Some(25 * MB), 30 * MB, false),
        ("a raise is reverted after one member", [large, small, small], small, 30 * MB, false),
    ] {
        let world = with_quotas(current, desired, size).with(restrict);
        assert_eq!(world.desired.is_unfit(), is_rejected, "{case}");
        assert_eq!(world.desired.options.quota_backend_bytes, desired, "{case}");
        if is_rejected {
            assert_eq!(world.decide().steps(), [], "{case}");
            assert!(world.condition("SpecApplied").message.contains("quotaBackendBytes"), "{case}");
        }
    }
}

#[test]
fn an_unknown_size_holds_back_only_the_quota() {
    let world = with_quotas([None; 3], Some(20 * MB), 0)
        .no_quorum()
        .with(|world| world.desired.options.snapshot_count = Some(7))
        .with(restrict);

    assert!(!world.desired.is_unfit());
    assert_eq!(world.desired.messages(ProblemKind::NotApplied).count(), 1);
    assert_eq!(world.desired.options.quota_backend_bytes, None);
    assert_eq!(world.desired.options.snapshot_count, Some(7));
}

#[test]
fn the_file_of_a_stopped_member_counts_only_if_no_member_responds() {
    let world = with_quotas([None; 3], Some(20 * MB), 10 * MB)
        .change(1, |member| member.resources.database_size = Some(30 * MB));

    assert!(!world.clone().with(restrict).desired.is_unfit());
    assert!(world.no_quorum().with(restrict).desired.is_unfit());
}
