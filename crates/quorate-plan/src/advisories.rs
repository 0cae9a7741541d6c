//! etcd's security advisories about authentication, by version.
//!
//! The warnings of `quorate validate` and `quorate inspect`, the `AtRisk` condition, the check in
//! [`server_only`](crate::server_only) and the table in the manual are all derived from [`ADVISORIES`].

use crate::version::{
    EtcdVersion,
    Minor::{V3_5, V3_6, V3_7},
};

/// A vulnerability that lets a client bypass etcd's authorization.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Advisory {
    /// The CVE or GHSA identifiers.
    pub ids: &'static str,
    /// What the vulnerability allows.
    pub effect: &'static str,
    /// The first fixed release of each affected minor version. Other minor versions were never affected.
    pub fixed: &'static [EtcdVersion],
    /// Whether a client that has not logged in can use the vulnerability.
    pub is_anonymous: bool,
}

/// The known advisories, in the order in which they were fixed.
pub const ADVISORIES: &[Advisory] = &[
    Advisory {
        ids: "CVE-2026-33343, CVE-2026-33413",
        effect: "any client that can connect can read and write all keys, even without a login",
        fixed: &[EtcdVersion::new(V3_5, 28), EtcdVersion::new(V3_6, 9)],
        is_anonymous: true,
    },
    Advisory {
        ids: "CVE-2026-44283",
        effect: "a transaction can read previous values and attach leases without permission",
        fixed: &[EtcdVersion::new(V3_5, 30), EtcdVersion::new(V3_6, 11)],
        is_anonymous: false,
    },
    Advisory {
        ids: "GHSA-xg4h-6gfc-h4m8",
        effect: "a watch can read keys beyond the user's permissions",
        fixed: &[EtcdVersion::new(V3_5, 33), EtcdVersion::new(V3_6, 14), EtcdVersion::new(V3_7, 1)],
        is_anonymous: false,
    },
];

impl Advisory {
    /// Returns the release to upgrade to, or `None` if `version` is not affected.
    pub fn fix_for(&self, version: EtcdVersion) -> Option<EtcdVersion> {
        self.fixed.iter().copied().find(|fixed| fixed.minor() == version.minor() && version < *fixed)
    }
}

/// Returns the advisories that affect `version`, each with the release that fixes it.
fn affecting(version: EtcdVersion) -> impl Iterator<Item = (&'static Advisory, EtcdVersion)> {
    ADVISORIES.iter().filter_map(move |advisory| Some((advisory, advisory.fix_for(version)?)))
}

/// Returns the advisory that opens `version` to clients without a login, and the release that fixes it.
pub(crate) fn anonymous_access(version: EtcdVersion) -> Option<(&'static Advisory, EtcdVersion)> {
    affecting(version).filter(|(advisory, _)| advisory.is_anonymous).last()
}

/// Parses the version that a member reports. A custom build counts as the release that it is named after.
pub fn release(reported: &str) -> Option<EtcdVersion> {
    reported.split(['-', '+']).next()?.parse().ok()
}

/// Describes the advisories that affect the given versions, or returns `None` if there are none. Of several affected
/// versions, the oldest is described.
pub fn warning(versions: impl IntoIterator<Item = EtcdVersion>) -> Option<String> {
    let version = versions.into_iter().filter(|version| affecting(*version).next().is_some()).min()?;
    let all: Vec<_> = affecting(version)
        .map(|(Advisory { ids, effect, .. }, fixed)| format!("{ids} ({effect}, fixed in {fixed})"))
        .collect();
    let safe = affecting(version).map(|(_, fixed)| fixed).max()?;
    Some(format!(
        "authentication in etcd {version} can be bypassed, so upgrade to {safe} or later: {}",
        all.join(", ")
    ))
}
