//! From a snapshot to the data of the first member of a new cluster.

use std::{
    io,
    path::{Path, PathBuf},
};

use quorate_etcd::snapshot::{HASH, Sum};
use quorate_plan::{ClusterId, MemberId, MemberName, Report};
use serde::{Deserialize, Serialize};
use tokio::{fs::File, io::AsyncReadExt};

use super::{Alone, Programs, ToolError};

/// How far revisions are moved on: further than a cluster comes in a week of 1,500 writes a second. Who watches, or remembers a
/// revision, would otherwise take what comes for what it knows.
const AHEAD: i64 = 1_000_000_000;
/// Where the database lies in the folder of a seed or a copy.
pub(super) const DATABASE: &str = "data/member/snap/db";
/// How many leases are named: a cluster may have thousands.
const LEASES_NAMED: usize = 10;

/// Why a file is not restored.
#[derive(Debug, thiserror::Error)]
pub enum SourceError {
    /// It can't be read.
    #[error("{0} can't be read: {1}")]
    Unreadable(PathBuf, #[source] io::Error),
    /// It has no hash, or another one.
    #[error(
        "{0} is no whole file of `etcdctl snapshot save`: its last {HASH} bytes are not the SHA-256 of the rest. It is cut off or \
         damaged, or a copy of member/snap/db, which lacks the last writes; nothing was touched"
    )]
    Damaged(PathBuf),
}

/// The first member of a cluster that is made from a snapshot.
#[derive(Debug, Clone, Copy)]
pub struct Seed<'s> {
    /// Its name.
    pub name: &'s MemberName,
    /// Where its peers will reach it.
    pub peer_url: &'s str,
    /// Nobody else's: IDs are made from it, and a member of the former life must not be taken for one of this.
    pub token: &'s str,
    /// Its data gets into `data` below this folder.
    pub folder: &'s Path,
}

/// What came back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// The new cluster.
    pub cluster_id: ClusterId,
    /// Its only member.
    pub member_id: MemberId,
    /// The revision it begins with.
    pub revision: i64,
    /// What a person has to know of it: a word, and a sentence about that.
    pub notes: Vec<(String, String)>,
}

impl Restored {
    /// The notes in one line, for the condition `Restored`.
    pub fn message(&self) -> String {
        self.notes.iter().map(|(word, text)| format!("{word}: {text}")).collect::<Vec<_>>().join(". ")
    }
}

/// Makes sure that a file is a whole snapshot. `etcdutl` finds not every flipped byte, and ends with a panic where the end is
/// missing.
///
/// # Errors
/// When it is none.
pub async fn check(file: &Path) -> Result<(), SourceError> {
    let unreadable = |error| SourceError::Unreadable(file.to_owned(), error);
    let mut bytes = File::open(file).await.map_err(unreadable)?;
    let mut part = vec![0; 1 << 20];
    let mut sum = Sum::default();
    loop {
        match bytes.read(&mut part).await.map_err(unreadable)? {
            0 if sum.fits() => return Ok(()),
            0 => return Err(SourceError::Damaged(file.to_owned())),
            read => sum.add(part.get(..read).unwrap_or_default()),
        }
    }
}

/// The revision that a restored cluster begins with: beyond all that anybody may have seen. `seen` is the highest revision
/// that was written down of its former lives.
fn first_revision(snapshot: i64, seen: Option<i64>) -> i64 {
    let highest = seen.unwrap_or_default().max(snapshot);
    highest.saturating_add(AHEAD.max(highest / 5))
}

/// Makes the data of a seed from a file that was checked, disarms the alarms that are in it, and says what came back. The folder
/// is worth nothing until this has ended well.
///
/// # Errors
/// When etcd does not take the data.
pub async fn restore(
    programs: &Programs,
    file: &Path,
    seed: &Seed<'_>,
    seen: Option<i64>,
) -> Result<Restored, ToolError> {
    let revision = revision(programs, file).await?;
    // All revisions before the first count as compacted, which ends the watches of clients that know older ones.
    let bump = format!("--bump-revision={}", first_revision(revision, seen) - revision);
    unpack(programs, file, seed, &[&bump, "--mark-compacted=true"]).await?;
    let alone = Alone::start(programs, seed.name, seed.folder, &[]).await?;
    let Report { cluster_id, id, revision, .. } = alone.report().await?;
    let mut notes = vec![("revision", format!("{revision}; clients that watch are told to read anew"))];
    notes.extend(leases(alone.client().lease_ids().await?).map(|text| ("leases", text)));
    let alarms = alone.disarm().await?.into_iter();
    notes.extend(alarms.map(|alarm| ("alarm", format!("{alarm} came with the data and was disarmed"))));
    if alone.has_authentication().await {
        notes.push(("users", "authentication is on, with the users and passwords of the backup".to_owned()));
    }
    alone.end().await?;
    let notes = notes.into_iter().map(|(word, text)| (word.to_owned(), text)).collect();
    Ok(Restored { cluster_id, member_id: id, revision, notes })
}

/// Which leases came back, in hex as etcdctl names them.
fn leases(mut ids: Vec<i64>) -> Option<String> {
    ids.sort_unstable();
    let named: Vec<_> = ids.iter().take(LEASES_NAMED).map(|id| format!("{id:016x}")).collect();
    let more = if ids.len() > LEASES_NAMED { "; `etcdctl lease list` has the rest" } else { "" };
    (!ids.is_empty()).then(|| {
        format!(
            "{} came back with their full time ({}{more}); keys of those that nobody renews go when that is over",
            ids.len(),
            named.join(", ")
        )
    })
}

/// Starts an etcd on a copy of a snapshot, whose revisions stay what they are. Its SHA-256 was checked while it was fetched.
pub(super) async fn start_copy(
    programs: &Programs,
    file: &Path,
    folder: &Path,
    flags: &[&str],
) -> Result<Alone, ToolError> {
    let name = MemberName("copy".into());
    let seed = Seed { name: &name, peer_url: "http://127.0.0.1:2380", token: "copy", folder };
    unpack(programs, file, &seed, &["--skip-hash-check"]).await?;
    Alone::start(programs, &name, folder, flags).await
}

/// The revision of a snapshot.
async fn revision(programs: &Programs, file: &Path) -> Result<i64, ToolError> {
    let arguments = ["snapshot", "status", &file.display().to_string(), "-w", "json"].map(str::to_owned);
    let said = programs.etcdutl(&arguments, None).await?;
    let status: serde_json::Value = serde_json::from_str(&said).unwrap_or_default();
    let revision = status.get("revision").and_then(serde_json::Value::as_i64);
    revision
        .ok_or_else(|| ToolError::Refused(programs.etcdutl.clone(), format!("it names no revision: {said}")))
}

/// Unpacks a snapshot into the data of a seed, with these flags more.
async fn unpack(programs: &Programs, file: &Path, seed: &Seed<'_>, more: &[&str]) -> Result<(), ToolError> {
    let mut arguments = ["snapshot", "restore", &file.display().to_string()].map(str::to_owned).to_vec();
    let flags = [
        ("data-dir", seed.folder.join("data").display().to_string()),
        ("name", seed.name.0.clone()),
        ("initial-cluster", format!("{}={}", seed.name, seed.peer_url)),
        ("initial-advertise-peer-urls", seed.peer_url.to_owned()),
        ("initial-cluster-token", seed.token.to_owned()),
    ];
    arguments.extend(flags.into_iter().map(|(name, value)| format!("--{name}={value}")));
    arguments.extend(more.iter().map(|&flag| flag.to_owned()));
    programs.etcdutl(&arguments, Some(&seed.folder.join(DATABASE))).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_go_beyond_all_that_were_seen() {
        assert_eq!(first_revision(5_000, None), 1_000_005_000);
        // Restored a second time from the same file.
        assert_eq!(first_revision(5_000, Some(1_000_005_000)), 2_000_005_000);
        assert_eq!(first_revision(10_000_000_000, Some(7)), 12_000_000_000);
    }
}
