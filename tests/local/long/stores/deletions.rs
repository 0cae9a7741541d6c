//! The cases of [`crate::backup::deletions`] that run in the suite `stores`.

use crate::backup::deletions::backups_continue_after_deleting;

#[test]
fn backups_continue_after_deleting_a_million_keys() {
    backups_continue_after_deleting(1_000_000);
}
