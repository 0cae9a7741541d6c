//! Keeps an image with the wrong etcd away from a member's data. A newer minor version would convert the data
//! without the upgrade procedure, or crash on it.

use std::path::Path;

use quorate_plan::{EtcdVersion, version::Minor};

use crate::{
    binary::{version_in, version_line},
    data_minor, has_log,
};

/// Returns the version that the image's etcd reports. Returns `None` if it reports none, as a wrapper script
/// might. A binary that cannot be executed is reported when it is started.
pub(super) fn image_version(etcd: &Path) -> Option<String> {
    version_in(&version_line(etcd, "--version").ok()?).map(str::to_owned)
}

/// Checks that etcd `image_version` may start on `data`, for a member that is configured for version `configured`.
///
/// A cluster whose image has never matched `spec.version` keeps working: its data has the minor version of the
/// image, and its new members have no data.
pub(super) fn check(image_version: &str, configured: EtcdVersion, data: &Path) -> Result<(), String> {
    let is_compatible = Minor::from_version(image_version)
        .is_some_and(|minor| minor == configured.minor() || data_minor(data) == Some(minor));
    if is_compatible || !has_log(data) {
        return Ok(());
    }

    Err(format!(
        "the image contains etcd {image_version}, but the member is configured for {configured} and its data is from \
         another minor version: set spec.version and spec.image to the same version"
    ))
}
