//! The rejected edit that the fixtures have since dc998d0.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
    path::Path,
};

use quorate_plan::{
    status::{ClusterStatus, ConditionType, Reason},
    version::Minor,
};
use quorate_test::etcd::{Binary, binary};

pub const FLAG: &str = "no-such-flag";
pub const ERROR: &str = "flag provided but not defined: -no-such-flag";

/// Creates an etcd whose trials of the edit hang, so that only the stored rejection can explain [`ERROR`] in a status.
pub fn etcd_without_trials(dir: &Path, version: &str) -> Binary {
    let real = binary(Minor::V3_6).path;
    let script = format!(
        r#"#!/bin/sh
case $* in
--version) echo 'etcd Version: {version}'; exit ;;
*{FLAG}*) exec sleep 300 ;;
esac
exec {} "$@"
"#,
        real.display()
    );

    let path = dir.join("etcd");
    fs::write(&path, script).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    for tool in ["etcdutl", "etcdctl"] {
        symlink(real.with_file_name(tool), dir.join(tool)).unwrap();
    }

    Binary { path, version: version.parse().unwrap() }
}

/// Returns whether all members serve, and the status reports the edit as rejected.
pub fn stands(status: &ClusterStatus) -> bool {
    let is_rejected = status.get(ConditionType::SpecApplied).is_some_and(|applied| {
        applied.reason() == Some(Reason::RolloutStopped) && applied.message.contains(ERROR)
    });
    is_rejected && status.ready_members == 3
}

/// Returns a manifest in block style without the edit, and without the fields that only Kubernetes applies.
pub fn revert(manifest: &str) -> String {
    let is_applied = |line: &&str| !line.contains(FLAG) && !line.contains("# Kubernetes only");
    let mut reverted: String = manifest.split_inclusive('\n').filter(is_applied).collect();

    // This mode can be replaced, but not removed.
    if manifest.contains("mode: CertManager") {
        reverted.push_str("  tls: {peer: {mode: Managed}, client: {mode: Managed}}\n");
    }
    reverted
}
