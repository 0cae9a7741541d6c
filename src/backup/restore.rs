//! From a snapshot to the data of the first member of a new cluster.

use std::{
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
};

use super::{Alone, Programs, ToolError};
use crate::{
    etcd::snapshot::{HASH, Sum},
    plan::{ClusterId, MemberId, MemberName, Report},
};

/// How far revisions are moved on: further than a cluster comes in a week of 1,500 writes a second. Who watches, or remembers a
/// revision, would otherwise take what comes for what it knows.
const AHEAD: i64 = 1_000_000_000;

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
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// The new cluster.
    pub cluster_id: ClusterId,
    /// Its only member.
    pub member_id: MemberId,
    /// The revision it begins with.
    pub revision: i64,
    /// The alarms that were raised in the snapshot, and are not any more.
    pub disarmed: Vec<String>,
    /// How many leases have their full time again.
    pub leases: usize,
    /// Whether etcd's authentication is on.
    pub authentication: bool,
}

/// Makes sure that a file is a whole snapshot. `etcdutl` finds not every flipped byte, and ends with a panic where the end is
/// missing.
///
/// # Errors
/// When it is none.
pub fn check(file: &Path) -> Result<(), SourceError> {
    let unreadable = |error| SourceError::Unreadable(file.to_owned(), error);
    let mut bytes = File::open(file).map_err(unreadable)?;
    let mut part = vec![0; 1 << 20];
    let mut sum = Sum::default();
    loop {
        match bytes.read(&mut part).map_err(unreadable)? {
            0 if sum.fits() => return Ok(()),
            0 => return Err(SourceError::Damaged(file.to_owned())),
            read => sum.add(part.get(..read).unwrap_or_default()),
        }
    }
}

/// The revision that a restored cluster begins with: beyond all that anybody may have seen. `known` are the highest revisions
/// that were written down of its former lives.
pub fn first_revision(snapshot: i64, known: &[i64]) -> i64 {
    let highest = known.iter().copied().max().unwrap_or_default().max(snapshot);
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
    known: &[i64],
) -> Result<Restored, ToolError> {
    let revision = revision(programs, file).await?;
    unpack(programs, file, seed, Some(first_revision(revision, known) - revision)).await?;
    let alone = Alone::start(programs, seed.name, seed.folder, &[]).await?;
    let mut disarmed = Vec::new();
    // Of members that are gone, and yet they refuse writes.
    for (member, alarm) in alone.client().alarms().await? {
        alone.client().disarm(member, &alarm).await?;
        disarmed.push(alarm);
    }
    let leases = alone.client().leases().await?;
    let (Report { cluster_id, id, revision, .. }, authentication) = alone.report().await?;
    alone.end().await?;
    Ok(Restored { cluster_id, member_id: id, revision, disarmed, leases, authentication })
}

/// The revision of a snapshot.
pub(super) async fn revision(programs: &Programs, file: &Path) -> Result<i64, ToolError> {
    let arguments = ["snapshot", "status", &file.display().to_string(), "-w", "json"].map(str::to_owned);
    let said = programs.etcdutl(&arguments).await?;
    let status: serde_json::Value = serde_json::from_str(&said).unwrap_or_default();
    let revision = status.get("revision").and_then(serde_json::Value::as_i64);
    revision
        .ok_or_else(|| ToolError::Refused(programs.etcdutl.clone(), format!("it names no revision: {said}")))
}

/// Unpacks a snapshot into the data of a seed. With `bump` revisions are moved on by that many, and all before them count as
/// compacted, which ends the watches of clients that know older ones.
pub(super) async fn unpack(
    programs: &Programs,
    file: &Path,
    seed: &Seed<'_>,
    bump: Option<i64>,
) -> Result<(), ToolError> {
    let mut arguments = ["snapshot", "restore", &file.display().to_string()].map(str::to_owned).to_vec();
    let flags = [
        ("data-dir", seed.folder.join("data").display().to_string()),
        ("name", seed.name.0.clone()),
        ("initial-cluster", format!("{}={}", seed.name, seed.peer_url)),
        ("initial-advertise-peer-urls", seed.peer_url.to_owned()),
        ("initial-cluster-token", seed.token.to_owned()),
    ];
    arguments.extend(flags.into_iter().map(|(name, value)| format!("--{name}={value}")));
    if let Some(bump) = bump {
        arguments.extend([format!("--bump-revision={bump}"), "--mark-compacted=true".to_owned()]);
    }
    programs.etcdutl(&arguments).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn revisions_go_beyond_all_that_were_seen() {
        assert_eq!(first_revision(5_000, &[]), 1_000_005_000);
        // Restored a second time from the same file.
        assert_eq!(first_revision(5_000, &[1_000_005_000]), 2_000_005_000);
        assert_eq!(first_revision(10_000_000_000, &[7]), 12_000_000_000);
    }
}
