//! The cases of [`crate::backups`] that run in the suite `upgrades`.

use crate::backups::{DECLARING, continue_change_log, restored, store, target, written};

#[test]
fn every_target_in_a_store_of_7304d5e_is_restored_exactly() {
    let store = store(DECLARING);
    for name in ["before", "between", "time", "after", "restored", "drill"] {
        let (id, at) = target(DECLARING, name);
        assert_eq!(
            restored(store.path(), &["--timeline", &id, "--at", &at]),
            written(DECLARING, name),
            "{name}"
        );
    }
}

#[test]
fn a_cluster_of_7304d5e_continues_its_change_log() {
    continue_change_log(DECLARING);
}
