//! Further cases of [`crate::backups`].

use quorate_test::tag;

use crate::backups::{DECLARING, continue_change_log, restored, store, target, written};

/// The builds whose stores are in format 2.
fn builds() -> impl Iterator<Item = &'static str> {
    ["08effe3"].into_iter().chain(DECLARING)
}

#[tag(gate)]
#[test]
fn every_target_in_a_store_of_format_2_is_restored_exactly() {
    for commit in builds() {
        let (store, drill) = (store(commit), DECLARING.contains(&commit).then_some("drill"));
        for name in ["before", "between", "time", "after", "restored"].into_iter().chain(drill) {
            let (id, at) = target(commit, name);
            let keys = restored(store.path(), &["--timeline", &id, "--at", &at]);
            assert_eq!(keys, written(commit, name), "{commit}: {name}");
        }
    }
}

#[tag(gate)]
#[test]
fn a_cluster_continues_its_change_log_of_format_2() {
    for commit in builds() {
        continue_change_log(commit);
    }
}
