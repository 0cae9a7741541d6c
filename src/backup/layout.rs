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
use serde::{Deserialize, Serialize};

use super::log::SegmentName;
use crate::plan::ClusterId;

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
    /// When it was begun, in milliseconds.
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
        let folder = key.strip_suffix(MANIFEST)?.strip_suffix('/')?;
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

/// The folders of a cluster's backups that may be deleted, by the keys of all objects there: those from before `oldest`, whole or
/// not, of the very cluster that `proven` is of. That one stays, whatever its age, and with a log the newest of them: any moment
/// since `oldest` is reached from there.
pub fn expired(keys: &[String], proven: &Place, oldest: Timestamp) -> Vec<Place> {
    let folders: BTreeSet<_> =
        keys.iter().filter_map(|key| key.rsplit_once('/')).map(|(folder, _)| folder).collect();
    let places = folders.iter().filter_map(|folder| Place::of(&format!("{folder}/{MANIFEST}")));
    let same = |one: &Place| one.owner == proven.owner && one.cluster_id == proven.cluster_id;
    let mut old: Vec<_> = places.filter(|one| same(one) && one.time < oldest).collect();
    if keys.iter().any(|key| SegmentName::of(key).is_some_and(|one| one.life == proven.life())) {
        let whole = |one: &&Place| keys.contains(&one.manifest());
        let base = old.iter().filter(whole).max_by_key(|one| one.time).map(|one| one.folder.clone());
        old.retain(|one| Some(&one.folder) != base.as_ref());
    }
    old.retain(|one| one.folder != proven.folder);
    old
}

/// What is known of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Manifest {
    /// [`FORMAT`]; a higher one is of a later Quorate.
    pub format: u32,
    /// When it was begun.
    pub time: Timestamp,
    /// The SHA-256 of `snapshot.db`, in hex.
    pub sha256: String,
    /// The size of `snapshot.db` in bytes.
    pub size: u64,
    /// Every write up to this revision is in it. Once it was verified, it is the very revision of the data.
    pub revision: i64,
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
    /// There are none that old.
    #[error("its oldest backup is of {0}")]
    Later(Timestamp),
    /// All are of later revisions.
    #[error("all its backups are of later revisions than {0}")]
    After(i64),
    /// Nobody said of which cluster.
    #[error(
        "it has backups of several clusters ({0}): add the folder of one to the URL, as in URL/NAMESPACE/NAME"
    )]
    Several(String),
}

/// The newest backup up to a moment: of this cluster where there are several.
///
/// # Errors
/// When there is none, or it is not clear of which cluster.
pub fn choose<'p>(
    places: &'p [Place],
    own: &Owner,
    until: Option<Timestamp>,
) -> Result<&'p Place, ChoiceError> {
    let owners: BTreeSet<_> = places.iter().map(|place| &place.owner).collect();
    let owner = match (owners.len(), owners.first()) {
        (1, Some(only)) => *only,
        _ if owners.contains(own) => own,
        (0, _) => return Err(ChoiceError::Empty),
        _ => {
            let names: Vec<_> = owners.iter().map(ToString::to_string).collect();
            return Err(ChoiceError::Several(names.join(", ")));
        }
    };
    let of_owner = || places.iter().filter(|place| place.owner == *owner);
    // A person who names one names its time as it is shown, in whole seconds.
    let shown = |place: &Place| Timestamp::from_second(place.time.as_second()).unwrap_or(place.time);
    let soon_enough = of_owner().filter(|place| until.is_none_or(|until| shown(place) <= until));
    soon_enough.max_by_key(|place| place.time).ok_or_else(|| match of_owner().map(|place| place.time).min() {
        Some(oldest) => ChoiceError::Later(oldest),
        None => ChoiceError::Empty,
    })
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
    fn only_old_backups_of_the_same_cluster_are_deleted() {
        let proven = place("prod", "demo", "2026-12-20T06:00:00Z");
        let other = Owner { namespace: "prod".into(), name: "demo".into() };
        let old = "2026-12-01T06:00:00Z".parse().unwrap();
        let former = Place::new("a/b", other, ClusterId(7), old);
        let places = [
            (place("prod", "demo", "2026-12-01T06:00:00Z"), true),
            (place("prod", "demo", "2026-12-15T06:00:00Z"), false),
            (place("prod", "demo2", "2026-12-01T06:00:00Z"), false),
            (place("test", "demo", "2026-12-01T06:00:00Z"), false),
            (former, false),
            (proven.clone(), false),
        ];
        let mut keys: Vec<_> = places.iter().map(|(one, _)| one.snapshot()).collect();
        keys.extend(["a/b/prod/demo/cdf8/notes/manifest.json", "elsewhere"].map(str::to_owned));
        let delete = |oldest: &str| expired(&keys, &proven, oldest.parse().unwrap());
        let expected: Vec<_> = places.iter().filter(|(_, goes)| *goes).map(|(one, _)| one.clone()).collect();
        assert_eq!(delete("2026-12-10T00:00:00Z"), expected);
        assert_eq!(delete("2027-12-10T00:00:00Z").len(), 2, "the one that was proven stays");

        let other = Place::new("a/b", proven.owner.clone(), proven.cluster_id, old);
        let both = [&places[1].0, &other];
        let mut keys: Vec<_> = both.map(Place::manifest).into();
        let log = SegmentName { life: proven.life().into(), first: 2, last: 3, time: old };
        keys.push(log.key());
        let delete = |oldest: &str| expired(&keys, &proven, oldest.parse().unwrap());
        assert_eq!(delete("2026-12-10T00:00:00Z"), [], "the log begins with it");
        assert_eq!(delete("2026-12-16T00:00:00Z"), [other]);
    }

    #[test]
    fn the_newest_is_chosen_and_never_one_of_another_cluster() {
        let [old, new] = ["2026-12-20T06:00:00Z", "2026-12-20T07:00:00Z"];
        let demo = Owner { namespace: String::new(), name: "demo".into() };
        let (mine, others) = (place("", "demo", old), place("prod", "demo", new));
        let both = [mine.clone(), others.clone()];
        assert_eq!(choose(&both, &demo, None), Ok(&mine));
        assert_eq!(choose(std::slice::from_ref(&others), &demo, None), Ok(&others), "the only one there is");
        let stranger = Owner { namespace: String::new(), name: "other".into() };
        assert_eq!(choose(&both, &stranger, None), Err(ChoiceError::Several("demo, prod/demo".into())));
        assert_eq!(choose(&[], &demo, None), Err(ChoiceError::Empty));
        let lives = [place("", "demo", new), mine.clone()];
        assert_eq!(choose(&lives, &demo, None), Ok(&lives[0]));
        let at = |text: &str| Some(text.parse::<Timestamp>().unwrap());
        assert_eq!(choose(&lives, &demo, at("2026-12-20T06:59:59Z")), Ok(&mine));
        assert_eq!(choose(&lives, &demo, at("2026-12-20T05:59:59Z")), Err(ChoiceError::Later(mine.time)));
    }
}
