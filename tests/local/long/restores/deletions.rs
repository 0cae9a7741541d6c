//! The cases of [`crate::backup::deletions`] that run in the suite `restores`.

use crate::backup::deletions::backups_continue_after_deleting;

#[test]
fn backups_continue_after_deleting_100_000_keys() {
    backups_continue_after_deleting(100_000);
}
