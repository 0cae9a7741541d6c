//! The known bugs of etcd that endanger authentication, data or availability, by version.
//!
//! The warnings of `quorate up`, `validate` and `inspect`, the `AtRisk` condition, the check in
//! [`server_only`](crate::server_only) and the table in the manual are all derived from [`ADVISORIES`].

use crate::version::{
    EtcdVersion,
    Minor::{V3_5, V3_6, V3_7},
};

/// What a bug endangers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Threat {
    /// A client that has not logged in can bypass authorization at any time.
    AnonymousAccess,
    /// A client can exceed its permissions, but only after a login or during an alarm.
    ExcessAccess,
    /// A member loses data, with or without authentication.
    Durability,
    /// A client can make a member unavailable, with or without authentication.
    Availability,
}

/// A bug that a later release of etcd fixes.
#[derive(Debug, PartialEq, Eq)]
pub struct Advisory {
    /// The CVE or GHSA identifiers. A bug without one has etcd's issue number or a short name.
    pub ids: &'static str,
    /// What can happen.
    pub effect: &'static str,
    /// The first fixed release of each affected minor version. Other minor versions were never affected.
    pub fixed: &'static [EtcdVersion],
    /// What the fault endangers.
    pub threat: Threat,
}

/// The known advisories, in the order in which they were fixed.
pub const ADVISORIES: &[Advisory] = &[
    Advisory {
        ids: "CVE-2026-33343, CVE-2026-33413",
        effect: "any client that can connect can read and write all keys, even without a login",
        fixed: &[EtcdVersion::new(V3_5, 28), EtcdVersion::new(V3_6, 9)],
        threat: Threat::AnonymousAccess,
    },
    Advisory {
        ids: "CVE-2026-44283",
        effect: "a transaction can read previous values and attach leases without permission",
        fixed: &[EtcdVersion::new(V3_5, 30), EtcdVersion::new(V3_6, 11)],
        threat: Threat::ExcessAccess,
    },
    Advisory {
        ids: "GHSA-xg4h-6gfc-h4m8",
        effect: "a watch can read keys beyond the user's permissions",
        fixed: &[EtcdVersion::new(V3_5, 33), EtcdVersion::new(V3_6, 14), EtcdVersion::new(V3_7, 1)],
        threat: Threat::ExcessAccess,
    },
    Advisory {
        ids: "CVE-2026-73500",
        effect: "stalled TLS handshakes can exhaust a member's memory",
        fixed: &[EtcdVersion::new(V3_5, 33), EtcdVersion::new(V3_6, 14), EtcdVersion::new(V3_7, 1)],
        threat: Threat::Availability,
    },
    Advisory {
        ids: "etcd#22386",
        effect: "while an alarm is active, any client that can connect can delete keys and change users",
        fixed: &[EtcdVersion::new(V3_5, 36)],
        threat: Threat::ExcessAccess,
    },
    Advisory {
        ids: "empty range end",
        effect: "a user who may read one key can read all later keys",
        fixed: &[EtcdVersion::new(V3_5, 37), EtcdVersion::new(V3_6, 18), EtcdVersion::new(V3_7, 5)],
        threat: Threat::ExcessAccess,
    },
    Advisory {
        ids: "unsynced defragmentation",
        effect: "a power loss soon after a defragmentation can bring back a member's old database file",
        fixed: &[EtcdVersion::new(V3_5, 37), EtcdVersion::new(V3_6, 18), EtcdVersion::new(V3_7, 5)],
        threat: Threat::Durability,
    },
];

impl Advisory {
    /// Returns the release to upgrade to, or `None` if `version` is not affected.
    pub fn fix_for(&self, version: EtcdVersion) -> Option<EtcdVersion> {
        self.fixed
            .iter()
            .copied()
            .find(|fixed| fixed.minor() == version.minor() && version < *fixed)
    }

    fn bypasses_auth(&self) -> bool {
        matches!(self.threat, Threat::AnonymousAccess | Threat::ExcessAccess)
    }
}

/// Returns the advisories that affect `version`, each with the release that fixes it.
fn affecting(version: EtcdVersion) -> impl Iterator<Item = (&'static Advisory, EtcdVersion)> {
    ADVISORIES
        .iter()
        .filter_map(move |advisory| Some((advisory, advisory.fix_for(version)?)))
}

/// Returns the advisory that opens `version` to clients without a login, and the release that fixes it.
pub(crate) fn anonymous_access(version: EtcdVersion) -> Option<(&'static Advisory, EtcdVersion)> {
    affecting(version)
        .filter(|(advisory, _)| advisory.threat == Threat::AnonymousAccess)
        .last()
}

/// Parses the version that a member reports. A custom build counts as the release that it is named after.
pub fn release(reported: &str) -> Option<EtcdVersion> {
    reported.split(['-', '+']).next()?.parse().ok()
}

/// Describes the advisories that affect the given versions, or returns `None` if there are none. Of several affected
/// versions, the oldest is described. Without authentication, the ways to bypass it do not count.
pub fn warning(versions: impl IntoIterator<Item = EtcdVersion>, has_auth: bool) -> Option<String> {
    let relevant = |version| affecting(version).filter(|(advisory, _)| has_auth || !advisory.bypasses_auth());
    let version = versions
        .into_iter()
        .filter(|version| relevant(*version).next().is_some())
        .min()?;
    let advisories = Vec::from_iter(relevant(version));

    let problem = if advisories.iter().any(|(advisory, _)| advisory.bypasses_auth()) {
        format!("authentication in etcd {version} can be bypassed")
    } else {
        format!("etcd {version} can damage a member's data")
    };
    let details: Vec<_> = advisories
        .iter()
        .map(|(Advisory { ids, effect, .. }, fixed)| format!("{ids} ({effect}, fixed in {fixed})"))
        .collect();
    let safe_version = advisories.iter().map(|(_, fixed)| fixed).max()?;

    Some(format!("{problem}, so upgrade to {safe_version} or later: {}", details.join(", ")))
}
