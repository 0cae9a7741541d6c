//! Running clusters that are upgraded from the last release, and rolled back to it.

mod hosts;
mod local;

use std::path::Path;

const EXTRA_BACKUP_BYTES: usize = 1_000_000;

/// Returns the fields of a spec with a change log, and with `drill`, `drainPolicy` and `extraBackups`.
///
/// No backup is scheduled, and a load stays below the limit for an extra backup. The restore finds nothing in the directory
/// `empty`. Another `min_interval` in seconds makes an edit that restarts no member.
fn spec_fields(store: &Path, empty: &Path, min_interval: u32) -> String {
    let store = store.display();
    let empty = empty.display();
    let extra = format!("{{afterBytes: {EXTRA_BACKUP_BYTES}, minInterval: {min_interval}s}}");

    format!(
        "drainPolicy: Evict, \
         bootstrap: {{from: {{store: {{url: 'file://{empty}'}}, optional: true, drill: true}}}}, \
         backup: {{store: {{url: 'file://{store}'}}, schedule: 0 0 29 2 *, continuous: true, extraBackups: {extra}}}"
    )
}

/// Asserts that the `added` object of a stored cluster has the fields of [`spec_fields`].
fn assert_has_added_fields(added: &serde_json::Value) {
    let spec = &added["spec"];
    assert_eq!(spec["drainPolicy"], "Evict", "{added}");
    assert_eq!(spec["bootstrap"]["from"]["drill"], true, "{added}");
    assert_eq!(spec["backup"]["extraBackups"]["afterBytes"], EXTRA_BACKUP_BYTES, "{added}");
}

/// Returns values that together make an extra backup due. Each fits into an argument of etcdctl.
fn large_values() -> Vec<String> {
    vec!["x".repeat(EXTRA_BACKUP_BYTES / 10); 11]
}
