//! Where a backup lies in a store, and what is written beside it.
//!
//! ```text
//! PREFIX/NAMESPACE/NAME/CLUSTER-ID/TIME/snapshot.db      as `etcdctl snapshot save` makes it
//! PREFIX/NAMESPACE/NAME/CLUSTER-ID/TIME/manifest.json    written last: without it there is no backup
//! PREFIX/NAMESPACE/NAME/CLUSTER-ID/log/                  what happened between backups, see `log`
//! ```
//!
//! A cluster that was restored has another ID, so its revisions, which may repeat, are in another folder.

use std::{collections::BTreeSet, fmt, str::FromStr};

use jiff::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use quorate_plan::ClusterId;
use serde::{Deserialize, Serialize};

/// The format of the manifest.
pub const FORMAT: u32 = 1;
/// What is kept as it is in names: the rest could make two folders of one name, or one of two.
const KEPT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-');
/// Where a namespace would stand, of a cluster that has none. No name is written so.
const NO_NAMESPACE: &str = "_";
const MANIFEST: &str = "manifest.json";

/// Whose backups they are.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Owner {
    /// The namespace; empty on one machine.
    pub namespace: String,
    /// The name of the cluster.
    pub name: String,
}

impl Owner {
    /// The one that a person names as `NAMESPACE/NAME`, or `NAME` on one machine.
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

/// The place of one backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// Its folder, as a key of the store.
    pub folder: String,
    /// Whose it is.
    pub owner: Owner,
    /// Which life of the cluster.
    pub cluster_id: ClusterId,
    /// [`Manifest::time`].
    pub time: Timestamp,
}

impl Place {
    /// The place below a prefix.
    pub fn new(prefix: &str, owner: Owner, cluster_id: ClusterId, time: Timestamp) -> Self {
        let folder = format!("{}/{}", life(prefix, &owner, cluster_id), moment(time));
        Self { folder, owner, cluster_id, time }
    }

    /// The folder of all that was kept of the cluster since it was made or restored.
    pub fn life(&self) -> &str {
        self.folder.rsplit_once('/').map_or("", |(life, _)| life)
    }

    /// The place that a key of a store stands for, if it is that of a manifest.
    pub fn of(key: &str) -> Option<Self> {
        Self::of_folder(key.strip_suffix(MANIFEST)?.strip_suffix('/')?)
    }

    /// The place that a folder stands for, whatever is in it.
    pub fn of_folder(folder: &str) -> Option<Self> {
        let mut parts = folder.rsplit('/');
        let time = read_moment(parts.next()?)?;
        let cluster_id = ClusterId(u64::from_str_radix(parts.next()?, 16).ok()?);
        let mut text = || match parts.next()? {
            NO_NAMESPACE => Some(String::new()),
            part => Some(percent_decode_str(part).decode_utf8().ok()?.into_owned()),
        };
        let (name, namespace) = (text()?, text()?);
        Some(Self { folder: folder.to_owned(), owner: Owner { namespace, name }, cluster_id, time })
    }

    /// The key of the data.
    pub fn snapshot(&self) -> String {
        format!("{}/snapshot.db", self.folder)
    }

    /// The key of the manifest.
    pub fn manifest(&self) -> String {
        format!("{}/{MANIFEST}", self.folder)
    }
}

/// The folder of one life of a cluster, below a prefix.
pub(super) fn life(prefix: &str, owner: &Owner, cluster_id: ClusterId) -> String {
    let [namespace, name] = [&owner.namespace, &owner.name].map(|text| match text.as_str() {
        "" => NO_NAMESPACE.to_owned(),
        text => utf8_percent_encode(text, KEPT).to_string(),
    });
    let parts = [prefix.trim_matches('/'), &namespace, &name, &cluster_id.to_string()];
    parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/")
}

/// A time in a name, in milliseconds. Colons are for no file system of Windows, and a backup may be carried anywhere.
pub(super) fn moment(time: Timestamp) -> String {
    format!("{time:.3}").replace(':', "-")
}

pub(super) fn read_moment(text: &str) -> Option<Timestamp> {
    let (date, time) = text.split_once('T')?;
    format!("{date}T{}", time.replace('-', ":")).parse().ok()
}

/// Up to when a cluster comes back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Until {
    /// Up to this time, and with it.
    Time(Timestamp),
    /// Up to this revision, and with it.
    Revision(i64),
}

impl Until {
    /// Whether something that has this revision and was recorded then is after it.
    pub fn is_before(self, revision: i64, time: Timestamp) -> bool {
        match self {
            Self::Time(until) => until < time,
            Self::Revision(until) => until < revision,
        }
    }
}

impl FromStr for Until {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if !text.is_empty() && text.chars().all(|c| c.is_ascii_digit()) {
            return text.parse().map(Self::Revision).map_err(|_| format!("{text} is no revision of etcd"));
        }
        text.parse().map(Self::Time).map_err(|error: jiff::Error| error.to_string())
    }
}

impl TryFrom<String> for Until {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Until> for String {
    fn from(until: Until) -> Self {
        until.to_string()
    }
}

impl fmt::Display for Until {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Time(time) => time.fmt(f),
            Self::Revision(revision) => revision.fmt(f),
        }
    }
}

/// What is known of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// [`FORMAT`]; a higher one is of a later Quorate.
    pub format: u32,
    /// Just after the member began to send it, in milliseconds: no later write is in it.
    pub time: Timestamp,
    /// The SHA-256 of `snapshot.db`, in hex.
    pub sha256: String,
    /// The size of `snapshot.db` in bytes.
    pub size: u64,
    /// Every write up to this revision is in it. Once it was verified, it is the very revision of the data.
    pub revision: i64,
    /// No write after this revision is in it. etcd does not tell the revision of a snapshot.
    pub highest_revision: i64,
    /// What the cluster's data was at one of its revisions. Absent when no member told it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash_kv: Option<HashKv>,
    /// The version of the etcd that it is from.
    pub etcd_version: String,
    /// The cluster that it is from.
    pub cluster_id: ClusterId,
    /// Whether etcd's authentication is on in it. It is known once it was verified.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub authentication: Option<bool>,
    /// When it was restored for a test and found to hold what the cluster held.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verified: Option<Timestamp>,
    /// Whether that test found other data, or a damaged file. Such a backup is never restored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub bad: bool,
}

/// etcd's hash of all keys at a revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HashKv {
    /// The revision that it is of.
    pub revision: i64,
    /// The hash.
    pub hash: u32,
    /// The revision up to which the member had compacted: what is left of older ones is part of the hash.
    pub compacted: i64,
}

/// Why no backup can be chosen.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChoiceError {
    /// There is none at all.
    #[error("there is no backup in it")]
    Empty,
    /// There are none of that cluster.
    #[error("there is no backup of {0} in it, only of {1}")]
    Others(Owner, String),
    /// There are none that old.
    #[error("it has no good backup of {0} or before; `quorate backup list` shows what it has")]
    Later(Until),
    /// None can be relied on.
    #[error("all its backups failed their verification")]
    Bad,
    /// Nobody said of which cluster.
    #[error(
        "it has backups of several clusters ({0}): name one with --of, or in spec.bootstrap.from.cluster"
    )]
    Several(String),
}

/// Whose backup is meant: that of the cluster that a person named, else the cluster's own, else that of the only one there is.
///
/// # Errors
/// When there is none, or it is not clear of which cluster.
pub fn choose(places: &[Place], named: Option<Owner>, own: Owner) -> Result<Owner, ChoiceError> {
    let owners: BTreeSet<_> = places.iter().map(|place| &place.owner).collect();
    let names = || owners.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match (owners.first(), named) {
        (None, _) => Err(ChoiceError::Empty),
        (_, Some(named)) if owners.contains(&named) => Ok(named),
        (_, Some(named)) => Err(ChoiceError::Others(named, names())),
        _ if owners.contains(&own) => Ok(own),
        (Some(&only), None) if owners.len() == 1 => Ok(only.clone()),
        _ => Err(ChoiceError::Several(names())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(namespace: &str, name: &str, time: &str) -> Place {
        let owner = Owner { namespace: namespace.into(), name: name.into() };
        Place::new("a/b", owner, ClusterId(0xcdf8), time.parse().unwrap())
    }

    #[test]
    fn a_place_is_read_as_it_is_written() {
        let one = place("prod", "demo", "2026-12-20T06:18:18.123Z");
        assert_eq!(one.manifest(), "a/b/prod/demo/cdf8/2026-12-20T06-18-18.123Z/manifest.json");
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
            let one = place(namespace, name, "2026-12-20T06:18:18Z");
            assert_eq!(one.folder.split('/').count(), 6, "{} has one folder for each name", one.folder);
            assert!(!one.folder.contains(".."), "{}", one.folder);
            assert_eq!(Place::of(&one.manifest()).as_ref(), Some(&one));
        }
        for other in [
            "a/b/prod/demo/cdf8/2026-12-20T06-18-18.123Z/snapshot.db",
            "demo/cdf8/2026-12-20T06-18-18.123Z/manifest.json",
            "prod/demo/cdf8/yesterday/manifest.json",
            "manifest.json",
        ] {
            assert_eq!(Place::of(other), None, "{other}");
        }
    }

    #[test]
    fn a_moment_is_a_time_or_a_revision() {
        for text in ["2026-12-20T06:18:18.5Z", "4711"] {
            assert_eq!(text.parse::<Until>().unwrap().to_string(), text);
        }
        for wrong in ["", "yesterday", "2026-12-20", "-7", "99999999999999999999"] {
            assert!(wrong.parse::<Until>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_owner_is_named_as_it_is_shown() {
        for text in ["demo", "prod/demo"] {
            assert_eq!(Owner::named(text).to_string(), text);
        }
        assert_eq!(Owner::named("_/demo").to_string(), "demo");
    }

    #[test]
    fn it_is_never_guessed_whose_backup_is_meant() {
        let both = [place("", "demo", "2026-12-20T06:00:00Z"), place("prod", "demo", "2026-12-20T07:00:00Z")];
        let [demo, prod, other] = ["demo", "prod/demo", "other"].map(|name| move || Owner::named(name));
        assert_eq!(choose(&both, None, demo()), Ok(demo()));
        assert_eq!(choose(&both, Some(prod()), demo()), Ok(prod()));
        assert_eq!(choose(&both[1..], None, demo()), Ok(prod()), "the only one there is");
        assert_eq!(
            choose(&both[1..], Some(demo()), demo()),
            Err(ChoiceError::Others(demo(), "prod/demo".into()))
        );
        assert_eq!(choose(&both, None, other()), Err(ChoiceError::Several("demo, prod/demo".into())));
        assert_eq!(choose(&[], None, demo()), Err(ChoiceError::Empty));
    }
}
