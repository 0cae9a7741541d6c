//! The supported etcd versions, and the upgrades and downgrades between them.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

/// The etcd version of a new cluster whose spec does not set one. Outside Kubernetes, see [`default_among`].
pub const DEFAULT_VERSION: &str = "3.6.18";

/// The oldest supported version. It is the first release with `/readyz`, which is the readiness check.
pub const LOWEST_VERSION: EtcdVersion = EtcdVersion { minor: Minor::V3_5, patch: 11 };

/// A release of etcd 3.5, 3.6 or 3.7, written without a leading `v`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EtcdVersion {
    minor: Minor,
    patch: u64,
}

/// The supported minor versions, oldest first. A member's flags depend on its minor version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Minor {
    /// 3.5
    #[serde(rename = "3.5")]
    V3_5,
    /// 3.6
    #[serde(rename = "3.6")]
    V3_6,
    /// 3.7
    #[serde(rename = "3.7")]
    V3_7,
}

impl Minor {
    /// All supported minor versions, oldest first.
    pub const ALL: [Minor; 3] = [Minor::V3_5, Minor::V3_6, Minor::V3_7];

    /// Parses the minor version from a string such as `3.6`, `3.6.0` or `3.6.18`. Returns `None` if it is not
    /// supported.
    pub fn from_version(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '.');
        let major = parts.next()?;
        let minor = parts.next()?;

        Self::ALL
            .into_iter()
            .find(|known| known.to_string() == format!("{major}.{minor}"))
    }
}

/// The error for an invalid or unsupported etcd version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VersionError {
    /// The string does not have the form `3.6.18`.
    #[error("{0:?} is not a valid etcd version: use the form 3.6.18, without a leading v")]
    Malformed(String),
    /// The version is well formed, but is not a release of a supported minor version.
    #[error("etcd {0} is not supported: Quorate supports etcd 3.5, 3.6 and 3.7")]
    Unsupported(String),
}

impl EtcdVersion {
    pub(crate) const fn new(minor: Minor, patch: u64) -> Self {
        Self { minor, patch }
    }

    /// Returns the minor version.
    pub fn minor(self) -> Minor {
        self.minor
    }

    /// Returns an error message if this version is too old for its members to ever become ready.
    pub fn never_ready(self) -> Option<String> {
        if self >= LOWEST_VERSION {
            return None;
        }

        Some(format!("etcd {self} has no readiness endpoint (/readyz): use {LOWEST_VERSION} or later"))
    }
}

impl FromStr for EtcdVersion {
    type Err = VersionError;

    fn from_str(text: &str) -> Result<Self, VersionError> {
        let parsed = semver::Version::parse(text).map_err(|_| VersionError::Malformed(text.to_owned()))?;
        if !parsed.pre.is_empty() || !parsed.build.is_empty() {
            return Err(VersionError::Unsupported(format!("{text} (a pre-release or custom build)")));
        }

        let minor = Minor::from_version(text).ok_or_else(|| VersionError::Unsupported(text.to_owned()))?;
        Ok(Self { minor, patch: parsed.patch })
    }
}

impl fmt::Display for EtcdVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{}.{}", self.minor, self.patch))
    }
}

impl fmt::Display for Minor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Minor::V3_5 => "3.5",
            Minor::V3_6 => "3.6",
            Minor::V3_7 => "3.7",
        })
    }
}

impl Serialize for EtcdVersion {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for EtcdVersion {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// The error for an unsupported upgrade or downgrade.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TransitionError {
    /// The change skips a minor version. etcd does not reject that, but may crash later (measured with 3.5
    /// data under 3.7).
    #[error(
        "cannot change etcd from {from} to {to}: a minor version cannot be skipped; go through {between} \
         first"
    )]
    SkipsMinor {
        /// The current version.
        from: EtcdVersion,
        /// The requested version.
        to: EtcdVersion,
        /// The skipped minor version.
        between: Minor,
    },
    /// The older of the two versions is a patch release that is incompatible with the next minor version.
    #[error(
        "cannot change etcd from {from} to {to}: moving between {} and {} requires {floor} or later as the \
         older version; {}",
        floor.minor, newer(*from, *to), remedy(*from, *floor)
    )]
    BelowFloor {
        /// The current version.
        from: EtcdVersion,
        /// The requested version.
        to: EtcdVersion,
        /// The oldest compatible release of the older minor version.
        floor: EtcdVersion,
    },
}

fn newer(from: EtcdVersion, to: EtcdVersion) -> Minor {
    from.minor.max(to.minor)
}

fn remedy(from: EtcdVersion, floor: EtcdVersion) -> String {
    if from < floor {
        format!("upgrade to {floor} or later first")
    } else {
        format!("choose {floor} or later")
    }
}

/// Returns the oldest release of `older` that supports an upgrade to, or a downgrade from, the next minor
/// version. The values come from etcd's upgrade guides for 3.6 and 3.7.
pub const fn floor(older: Minor) -> EtcdVersion {
    let patch = match older {
        Minor::V3_5 => 32,
        Minor::V3_6 => 11,
        Minor::V3_7 => 0,
    };
    EtcdVersion { minor: older, patch }
}

/// Validates an upgrade or downgrade of an existing cluster.
///
/// # Errors
/// Returns an error if the change skips a minor version, or if the older version is below its [`floor`].
pub fn transition(from: EtcdVersion, to: EtcdVersion) -> Result<(), TransitionError> {
    if from.minor == to.minor {
        return Ok(());
    }

    let older = from.min(to);
    if older.minor == Minor::V3_5 && newer(from, to) == Minor::V3_7 {
        return Err(TransitionError::SkipsMinor { from, to, between: Minor::V3_6 });
    }

    let floor = floor(older.minor);
    if older < floor {
        return Err(TransitionError::BelowFloor { from, to, floor });
    }

    Ok(())
}

/// Returns the version for a new cluster whose spec does not set one, where only the `offered` binaries can run: the
/// newest release of the default minor version.
pub fn default_among(offered: impl IntoIterator<Item = EtcdVersion>) -> Option<EtcdVersion> {
    offered
        .into_iter()
        .filter(|version| Some(version.minor) == Minor::from_version(DEFAULT_VERSION))
        .max()
}

/// Returns whether to query a member's cluster version. To save requests, that happens only during a minor
/// version change.
pub fn should_query_cluster_version(running: EtcdVersion, desired: EtcdVersion) -> bool {
    running.minor() != desired.minor()
}

/// Returns whether a member's storage version is older than its etcd. The cluster version may then have risen already,
/// so it is queried too.
pub fn is_storage_behind(running: EtcdVersion, storage: Option<Minor>) -> bool {
    storage.is_some_and(|storage| storage < running.minor())
}

/// Returns whether to query how many raft snapshots a member has taken.
pub fn should_query_raft_snapshots(running: EtcdVersion, desired: EtcdVersion) -> bool {
    running.minor() == Minor::V3_6 && desired.minor() == Minor::V3_7
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> EtcdVersion {
        text.parse().unwrap()
    }

    #[test]
    fn known_versions_round_trip() {
        for text in ["3.5.0", "3.5.35", "3.6.18", "3.7.3", DEFAULT_VERSION] {
            assert_eq!(version(text).to_string(), text);
        }
        assert!(version("3.5.35") < version("3.6.0"));
        assert!(version("3.6.9") < version("3.6.18"));
    }

    #[test]
    fn invalid_and_unsupported_versions_are_rejected() {
        for text in ["v3.6.18", "3.6", "", "three", "3.6.x"] {
            assert!(matches!(text.parse::<EtcdVersion>(), Err(VersionError::Malformed(_))), "{text}");
        }
        for text in ["3.4.30", "3.8.0", "2.3.8", "4.0.0", "3.6.0-rc.1", "3.6.0+mine"] {
            let error = text.parse::<EtcdVersion>().unwrap_err();
            assert!(error.to_string().contains("3.5, 3.6 and 3.7"), "{error}");
        }
    }

    #[test]
    fn the_default_is_the_newest_offered_release_of_its_minor_version() {
        assert_eq!(default_among(["3.6.16", "3.7.5", "3.6.9"].map(version)), Some(version("3.6.16")));
        assert_eq!(default_among([DEFAULT_VERSION, "3.6.99"].map(version)), Some(version("3.6.99")));
        assert_eq!(default_among(["3.5.37", "3.7.5"].map(version)), None);
    }

    #[test]
    fn the_lowest_version_that_works_is_named() {
        assert_eq!(LOWEST_VERSION.never_ready(), None);
        let output = version("3.5.10").never_ready().unwrap();
        assert_eq!(output, "etcd 3.5.10 has no readiness endpoint (/readyz): use 3.5.11 or later");
    }

    #[test]
    fn an_upgrade_moves_one_minor_version_from_a_recent_patch_release() {
        let table = [
            ("3.5.35", "3.5.36", None),
            ("3.6.18", "3.6.1", None),
            ("3.5.35", "3.6.18", None),
            ("3.6.18", "3.7.3", None),
            ("3.6.18", "3.5.35", None),
            ("3.7.3", "3.6.18", None),
            ("3.5.35", "3.7.3", Some("go through 3.6 first")),
            ("3.7.3", "3.5.35", Some("go through 3.6 first")),
            ("3.5.31", "3.6.18", Some("upgrade to 3.5.32 or later first")),
            ("3.5.32", "3.6.0", None),
            ("3.6.10", "3.7.3", Some("upgrade to 3.6.11 or later first")),
            ("3.6.11", "3.7.0", None),
            ("3.7.3", "3.6.10", Some("choose 3.6.11 or later")),
            ("3.6.18", "3.5.19", Some("choose 3.5.32 or later")),
        ];
        for (from, to, refusal) in table {
            let output = transition(version(from), version(to)).err().map(|error| error.to_string());
            let fits = match (&output, refusal) {
                (Some(output), Some(text)) => {
                    output.contains(text) && output.contains(from) && output.contains(to)
                }
                (output, refusal) => output.is_none() && refusal.is_none(),
            };
            assert!(fits, "{from} → {to}: {output:?}");
        }
    }
}
