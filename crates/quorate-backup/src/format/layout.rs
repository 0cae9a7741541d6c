//! The layout of a backup store, and the backup manifest. Both are a stored format.
//!
//! ```text
//! PREFIX/NAMESPACE/NAME/TIMELINE/timeline.json         the timeline's start, origin and declaration
//! PREFIX/NAMESPACE/NAME/TIMELINE/drill                 an empty object: another timeline was chosen over this one
//! PREFIX/NAMESPACE/NAME/TIMELINE/TIME/snapshot.db      in the format of `etcdctl snapshot save`
//! PREFIX/NAMESPACE/NAME/TIMELINE/TIME/secrets.json.age  what an encrypted backup keeps out of its manifest
//! PREFIX/NAMESPACE/NAME/TIMELINE/TIME/manifest.json    written last; marks the backup as complete
//! PREFIX/NAMESPACE/NAME/TIMELINE/TIME/verdict.json     the verified manifest, if the store replaces no objects
//! PREFIX/NAMESPACE/NAME/TIMELINE/TIME/keep.json        exempts the backup from retention
//! PREFIX/NAMESPACE/NAME/TIMELINE/TIME/failed-audit     an empty object: `quorate backup verify` found damage
//! PREFIX/NAMESPACE/NAME/TIMELINE/log/                  the change log, see `log`
//! ```
//!
//! An empty object `KEY.damaged` notes that a restore or an audit could not use a snapshot or a segment.
//!
//! Format 1 has the same layout, with one timeline for each cluster ID and no `timeline.json`.
//!
//! Each manifest and each segment names the encoding of its own data, so that one timeline can mix encodings. What
//! is needed to choose a backup and to continue a log is never encoded. An encoded snapshot has the extension `.zst`,
//! `.age` or `.zst.age`.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::{collections::BTreeSet, fmt, str::FromStr};

use jiff::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use quorate_plan::ClusterId;
use quorate_plan::backups::AccessState;
use serde::{Deserialize, Serialize};

use super::{encoding::ZSTD, timeline_id::TimelineId};

/// The format version of the manifest.
pub const FORMAT: u32 = 2;
/// The characters to percent-encode in names, so that each name maps to exactly one distinct directory.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');
/// The namespace directory of a cluster without a namespace. No encoded name can equal it.
const NO_NAMESPACE: &str = "_";
const MANIFEST: &str = "manifest.json";
/// The end of the key that notes damage in a snapshot or a segment.
pub(crate) const DAMAGED: &str = ".damaged";

/// The cluster that a backup belongs to.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The namespace, or an empty string outside Kubernetes.
    pub namespace: String,
    /// The name of the cluster.
    pub name: String,
}

impl Owner {
    /// Parses `NAMESPACE/NAME`, or `NAME` for a cluster without a namespace.
    pub fn named(text: &str) -> Self {
        let (namespace, name) = text.split_once('/').unwrap_or((NO_NAMESPACE, text));
        let namespace = if namespace == NO_NAMESPACE { "" } else { namespace };
        Self { namespace: namespace.to_owned(), name: name.to_owned() }
    }
}

impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.namespace.as_str() {
            "" => f.write_str(&self.name),
            namespace => write!(f, "{namespace}/{}", self.name),
        }
    }
}

/// The location of one backup in a backup store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupLocation {
    /// The backup's directory, as a key in the store.
    pub dir: String,
    /// The cluster that the backup belongs to.
    pub owner: Owner,
    /// The etcd cluster ID, which changes with every restore.
    pub cluster_id: ClusterId,
    /// [`Manifest::time`].
    pub time: Timestamp,
}

impl BackupLocation {
    /// Returns the location of a backup under `prefix`, in the first timeline of a cluster ID.
    pub fn new(prefix: &str, owner: Owner, cluster_id: ClusterId, time: Timestamp) -> Self {
        Self::on_timeline(prefix, owner, cluster_id.into(), time)
    }

    /// Returns the location of a backup under `prefix`.
    pub(crate) fn on_timeline(prefix: &str, owner: Owner, timeline: TimelineId, time: Timestamp) -> Self {
        let dir = format!("{}/{timeline}/{}", owner_directory(prefix, &owner), format_time(time));
        Self { dir, owner, cluster_id: timeline.cluster_id, time }
    }

    /// Returns the directory of the backup's timeline.
    pub fn timeline_dir(&self) -> &str {
        self.dir.rsplit_once('/').map_or("", |(timeline_dir, _)| timeline_dir)
    }

    /// Parses the key of a manifest. Returns `None` for any other key.
    pub fn from_key(key: &str) -> Option<Self> {
        Self::from_dir(key.strip_suffix(MANIFEST)?.strip_suffix('/')?)
    }

    /// Parses the key of a backup directory, without checking its contents.
    pub fn from_dir(dir: &str) -> Option<Self> {
        let mut parts = dir.rsplit('/');
        let time = parse_time(parts.next()?)?;
        let cluster_id = parts.next()?.parse::<TimelineId>().ok()?.cluster_id;
        let name = decode_name(parts.next()?)?;
        let namespace = decode_name(parts.next()?)?;

        Some(Self { dir: dir.to_owned(), owner: Owner { namespace, name }, cluster_id, time })
    }

    /// Returns the key of the snapshot, if it is neither compressed nor encrypted.
    pub fn snapshot(&self) -> String {
        format!("{}/snapshot.db", self.dir)
    }

    /// Returns the key of a snapshot with this encoding.
    pub(crate) fn encoded_snapshot(&self, encoding: &[String]) -> String {
        let extensions = encoding.iter().map(|name| if name == ZSTD { "zst" } else { name });
        extensions.fold(self.snapshot(), |key, extension| format!("{key}.{extension}"))
    }

    /// Returns the key of the secrets of an encrypted backup.
    pub(crate) fn secrets(&self) -> String {
        format!("{}/secrets.json.age", self.dir)
    }

    /// Returns every key that an object of the backup can have, except those of the manifest and the hold.
    pub(crate) fn contents(&self) -> impl Iterator<Item = String> + use<> {
        let snapshots =
            ["", ".zst", ".age", ".zst.age", DAMAGED].map(|extension| self.snapshot() + extension);
        snapshots
            .into_iter()
            .chain([self.secrets(), self.verdict(), self.failed_audit()])
    }

    /// Returns the key of the object that exempts the backup from retention.
    pub(crate) fn hold(&self) -> String {
        format!("{}/keep.json", self.dir)
    }

    /// Returns the key of the object that records damage in the backup or in the change log after it.
    pub(crate) fn failed_audit(&self) -> String {
        format!("{}/failed-audit", self.dir)
    }

    /// Returns the key of the manifest.
    pub fn manifest(&self) -> String {
        format!("{}/{MANIFEST}", self.dir)
    }

    /// Returns the key of the verification result in a store that cannot replace the manifest.
    pub(crate) fn verdict(&self) -> String {
        format!("{}/verdict.json", self.dir)
    }
}

/// Returns the key of the header of the timeline in `directory`.
pub(crate) fn header_key(directory: &str) -> String {
    format!("{directory}/timeline.json")
}

/// Returns the key of the object that makes the timeline in `directory` a drill.
pub(crate) fn drill_key(directory: &str) -> String {
    format!("{directory}/drill")
}

/// Returns the directory under `prefix` that holds all timelines of a cluster.
pub(crate) fn owner_directory(prefix: &str, owner: &Owner) -> String {
    let namespace = encode_name(&owner.namespace);
    let name = encode_name(&owner.name);

    let parts = [prefix.trim_matches('/'), &namespace, &name];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/")
}

fn encode_name(name: &str) -> String {
    match name {
        "" => NO_NAMESPACE.to_owned(),
        name => utf8_percent_encode(name, ESCAPED).to_string(),
    }
}

fn decode_name(directory: &str) -> Option<String> {
    match directory {
        NO_NAMESPACE => Some(String::new()),
        encoded => Some(percent_decode_str(encoded).decode_utf8().ok()?.into_owned()),
    }
}

/// Formats a time for a key, with millisecond precision. Colons are replaced, because Windows file systems
/// forbid them and a backup may be copied anywhere.
pub(crate) fn format_time(time: Timestamp) -> String {
    format!("{time:.3}").replace(':', "-")
}

pub(crate) fn parse_time(text: &str) -> Option<Timestamp> {
    let (date, time) = text.split_once('T')?;
    format!("{date}T{}", time.replace('-', ":")).parse().ok()
}

/// The target of a point-in-time recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum RecoveryTarget {
    /// Restore up to and including this time.
    Time(Timestamp),
    /// Restore up to and including this revision.
    Revision(i64),
}

impl RecoveryTarget {
    /// Names the target in a sentence.
    pub(crate) fn describe(self) -> String {
        match self {
            Self::Time(time) => time.to_string(),
            Self::Revision(revision) => format!("revision {revision}"),
        }
    }

    /// Returns whether the target is earlier than a change with this revision and recording time.
    pub(crate) fn is_before(self, revision: i64, time: Timestamp) -> bool {
        match self {
            Self::Time(until) => until < time,
            Self::Revision(until) => until < revision,
        }
    }
}

impl FromStr for RecoveryTarget {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if !text.is_empty() && text.chars().all(|c| c.is_ascii_digit()) {
            return text
                .parse()
                .map(Self::Revision)
                .map_err(|_| format!("revision {text} is out of range"));
        }

        text.parse().map(Self::Time).map_err(|error: jiff::Error| error.to_string())
    }
}

impl TryFrom<String> for RecoveryTarget {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<RecoveryTarget> for String {
    fn from(until: RecoveryTarget) -> Self {
        until.to_string()
    }
}

impl fmt::Display for RecoveryTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time(time) => time.fmt(f),
            Self::Revision(revision) => revision.fmt(f),
        }
    }
}

/// The metadata of a backup, stored as `manifest.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// The format version. A value above [`FORMAT`] was written by a newer release.
    pub format: u32,
    /// The time just after the member began to send the snapshot, in milliseconds. The backup contains no
    /// later write.
    pub time: Timestamp,
    /// The SHA-256 of the stored snapshot, after any compression and encryption, in hex.
    pub sha256: String,
    /// The size of the stored snapshot in bytes.
    pub size: u64,
    /// The backup contains every write up to this revision. After verification, this is the exact revision of
    /// the snapshot.
    pub revision: i64,
    /// The backup contains no write after this revision. It is a bound, because etcd does not report the
    /// revision of a snapshot.
    pub highest_revision: i64,
    /// The hash of the cluster's data, for verification. Absent if it was not requested or not returned, and in
    /// an encrypted backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash_kv: Option<HashKv>,
    /// The etcd version of the member that sent the snapshot.
    pub etcd_version: String,
    /// The ID of the cluster that was backed up.
    pub cluster_id: ClusterId,
    /// Whether authentication is enabled in the backup. Only known after verification.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authentication: Option<bool>,
    /// The time at which a test restore confirmed that the backup matches the cluster's data.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verified: Option<Timestamp>,
    /// Whether verification found different data or a damaged file. Such a backup is never restored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "bad")]
    pub is_damaged: bool,
    /// Whether a second member had the same hash as the member that sent the snapshot.
    #[serde(default)]
    pub confirmed: bool,
    /// The number of keys just before the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<i64>,
    /// The size of the database without its free pages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size_in_use: Option<i64>,
    /// The state of what the change log does not record, just before the snapshot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<Box<AccessState>>,
    /// The retention period that this backup applied to the older ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<String>,
    /// When an extra backup expires. Other backups have no such time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<Timestamp>,
    /// Whether the backup was taken only for a change of users or CAs. The next backup supersedes it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_interim: bool,
    /// The end of the change log, if the cluster still had the history from there. The log then has no gap before
    /// this backup, unless a segment is lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub logged: Option<i64>,
}

/// etcd's hash of all keys at a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HashKv {
    /// The revision that was hashed.
    pub revision: i64,
    /// The result of etcd's `HashKV` call.
    pub hash: u32,
    /// The member's compaction revision. The hash covers the retained history, so it depends on this value.
    pub compacted: i64,
}

/// The reason why no backup can be selected. The messages follow the URL of the backup store.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChoiceError {
    /// The store has no backups.
    #[error("no backups found")]
    Empty,
    /// The store has backups only of other clusters.
    #[error("no backups of cluster {0} found, only of {1}")]
    Others(Owner, String),
    /// The store has no usable backup at or before the recovery target.
    #[error(
        "no usable backup found at or before {0}; run `quorate backup list` to see the available backups"
    )]
    Later(RecoveryTarget),
    /// Every backup failed verification.
    #[error("all backups of the cluster failed verification")]
    Bad,
    /// The store has backups of several clusters, and none was selected.
    #[error("found backups of several clusters ({0}); select one with --of or spec.bootstrap.from.cluster")]
    Several(String),
}

/// Selects the cluster whose backup to restore: the `named` cluster if given, otherwise the cluster with `own_name`,
/// otherwise the only cluster in the store.
///
/// # Errors
/// Returns an error if there is no matching backup, or the choice is ambiguous.
pub fn choose(
    locations: &[BackupLocation],
    named: Option<Owner>,
    own_name: Owner,
) -> Result<Owner, ChoiceError> {
    let owners: BTreeSet<_> = locations.iter().map(|location| &location.owner).collect();
    let Some(&first) = owners.first() else {
        return Err(ChoiceError::Empty);
    };

    let names = || owners.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match named {
        Some(named) if owners.contains(&named) => Ok(named),
        Some(named) => Err(ChoiceError::Others(named, names())),
        None if owners.contains(&own_name) => Ok(own_name),
        None if owners.len() == 1 => Ok(first.clone()),
        None => Err(ChoiceError::Several(names())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn location(namespace: &str, name: &str, time: &str) -> BackupLocation {
        let owner = Owner { namespace: namespace.into(), name: name.into() };
        BackupLocation::new("a/b", owner, ClusterId(0xcdf8), time.parse().unwrap())
    }

    #[test]
    fn a_location_round_trips_through_its_key() {
        let backup = location("prod", "demo", "2026-12-20T06:18:18.123Z");
        assert_eq!(backup.manifest(), "a/b/prod/demo/cdf8/2026-12-20T06-18-18.123Z/manifest.json");
        let long = "x".repeat(300);
        for (namespace, name) in [
            ("prod", "demo"),
            ("", "demo"),
            ("_", "_"),
            ("..", "."),
            ("a/b", "c\\d e"),
            ("%2F", "ü\n"),
            ("", long.as_str()),
        ] {
            let backup = location(namespace, name, "2026-12-20T06:18:18Z");
            assert_eq!(
                backup.dir.split('/').count(),
                6,
                "{} must have one directory for each name",
                backup.dir
            );
            assert!(!backup.dir.contains(".."), "{}", backup.dir);
            assert_eq!(BackupLocation::from_key(&backup.manifest()).as_ref(), Some(&backup));
        }
        for other in [
            "a/b/prod/demo/cdf8/2026-12-20T06-18-18.123Z/snapshot.db",
            "demo/cdf8/2026-12-20T06-18-18.123Z/manifest.json",
            "prod/demo/cdf8/yesterday/manifest.json",
            "manifest.json",
        ] {
            assert_eq!(BackupLocation::from_key(other), None, "{other}");
        }
    }

    #[test]
    fn a_recovery_target_is_a_time_or_a_revision() {
        for text in ["2026-12-20T06:18:18.5Z", "4711"] {
            assert_eq!(text.parse::<RecoveryTarget>().unwrap().to_string(), text);
        }
        for wrong in ["", "yesterday", "2026-12-20", "-7", "99999999999999999999"] {
            assert!(wrong.parse::<RecoveryTarget>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_owner_round_trips_through_its_name() {
        for text in ["demo", "prod/demo"] {
            assert_eq!(Owner::named(text).to_string(), text);
        }
        assert_eq!(Owner::named("_/demo").to_string(), "demo");
    }

    #[test]
    fn an_ambiguous_owner_is_never_guessed() {
        let both =
            [location("", "demo", "2026-12-20T06:00:00Z"), location("prod", "demo", "2026-12-20T07:00:00Z")];
        let [demo, prod, other] = ["demo", "prod/demo", "other"].map(|name| move || Owner::named(name));
        assert_eq!(choose(&both, None, demo()), Ok(demo()));
        assert_eq!(choose(&both, Some(prod()), demo()), Ok(prod()));
        assert_eq!(choose(&both[1..], None, demo()), Ok(prod()), "the only cluster in the store");
        assert_eq!(
            choose(&both[1..], Some(demo()), demo()),
            Err(ChoiceError::Others(demo(), "prod/demo".into()))
        );
        assert_eq!(choose(&both, None, other()), Err(ChoiceError::Several("demo, prod/demo".into())));
        assert_eq!(choose(&[], None, demo()), Err(ChoiceError::Empty));
    }
}
