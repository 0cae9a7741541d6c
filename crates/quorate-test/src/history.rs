//! Writes a backup and a change log in format 1 from invented changes, and models the keys that they result in.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use etcd_client::{Client, GetOptions};
use jiff::Timestamp;
use quorate_backup::{
    EtcdBinaries, OnProgress, Origin, RestoreError, Restored, Seed, Source,
    format::layout::{BackupLocation, Owner, RecoveryTarget},
    log::{Lease, Revision, Segment, SegmentName},
};
use quorate_etcd::{Change, Endpoint, MemberClient, http::Http, snapshot::Checksum};
use quorate_plan::{MemberName, version::Minor};
use serde_json::json;
use tempfile::TempDir;

use crate::{
    etcd::{Etcd, binary, wait_until},
    in_process::runtime,
};

/// The value, create revision, mod revision, version and lease of each key.
pub type Keys = BTreeMap<Vec<u8>, (Vec<u8>, i64, i64, i64, i64)>;

pub fn put(key: impl ToString, lease: i64) -> Change {
    Change { key: key.to_string().into(), value: Some("value".into()), lease }
}

pub fn delete(key: impl ToString) -> Change {
    Change { key: key.to_string().into(), value: None, lease: 0 }
}

pub fn client(etcd: &Etcd) -> MemberClient {
    MemberClient::new(Endpoint::at(&etcd.client_url), Http::new(), None)
}

/// The history of the cluster `demo`, in a directory store.
pub struct History {
    pub dir: TempDir,
    pub minor: Minor,
    pub location: BackupLocation,
    pub revision: i64,
    pub keys: Keys,
}

impl History {
    /// Backs up an etcd that has these leases, as IDs and TTLs, and one revision with these changes.
    pub fn begin(minor: Minor, leases: &[(i64, i64)], changes: Vec<Change>) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let mut etcd = Etcd::prepare(&binary(minor), "source", dir.path());
        etcd.start("new", &[etcd.peer()], &[]);
        etcd.wait_ready();

        let runtime = runtime();
        let member = client(&etcd);
        let report = || runtime.block_on(member.report());
        // Until then, etcd reports the storage version 3.5.
        wait_until("etcd has recorded its storage version", || {
            report().is_ok_and(|report| report.storage == Some(minor) || minor == Minor::V3_5)
        });

        let cluster_id = report().unwrap().cluster_id;
        let time = "2026-01-01T00:00:00Z".parse().unwrap();
        let location = BackupLocation::new(
            dir.path().join("store").to_str().unwrap(),
            Owner::named("demo"),
            cluster_id,
            time,
        );
        let mut history = Self { dir, minor, location, revision: 1, keys: Keys::new() };

        history.apply(&changes);
        runtime.block_on(async {
            for &(id, ttl) in leases {
                member.grant(id, ttl).await.unwrap();
            }
            assert_eq!(member.replay(2, changes).await.unwrap(), 2);
            member.save_snapshot(&history.snapshot()).await.unwrap();
        });

        let bytes = fs::read(history.snapshot()).unwrap();
        let mut sum = Checksum::default();
        sum.add(&bytes);
        let manifest = json!({
            "format": 1, "time": time, "sha256": sum.into_file_hash(), "size": bytes.len(), "revision": 2,
            "highestRevision": 2, "etcdVersion": binary(minor).version, "clusterId": cluster_id, "verified": time,
        });
        fs::write(absolute(&history.location.manifest()), manifest.to_string()).unwrap();
        fs::create_dir(absolute(&SegmentName::dir(history.location.timeline_dir()))).unwrap();

        history
    }

    pub fn store(&self) -> PathBuf {
        self.dir.path().join("store")
    }

    pub fn snapshot(&self) -> PathBuf {
        absolute(&self.location.snapshot())
    }

    /// Appends a segment with these revisions, and the TTLs of these leases.
    pub fn record(&mut self, leases: &[(i64, i64)], revisions: impl IntoIterator<Item = Vec<Change>>) {
        let first = self.revision + 1;
        let start = self.location.time.as_millisecond();

        let leases = leases.iter().map(|&(id, time)| Lease { id, time }).collect();
        let mut segment = Segment { revisions: Vec::new(), leases };
        for changes in revisions {
            self.apply(&changes);
            let revision = self.revision;
            segment
                .revisions
                .push(Revision { revision, time: start + revision, changes, late: false });
        }

        let time = Timestamp::from_millisecond(start + self.revision).unwrap();
        let name = SegmentName {
            timeline_dir: self.location.timeline_dir().into(),
            first,
            last: self.revision,
            time,
        };
        fs::write(absolute(&name.key()), segment.write()).unwrap();
    }

    fn apply(&mut self, changes: &[Change]) {
        self.revision += 1;
        for Change { key, value, lease } in changes {
            let (_, created, _, version, _) =
                self.keys.remove(key).unwrap_or((Vec::new(), self.revision, 0, 0, 0));
            if let Some(value) = value {
                self.keys
                    .insert(key.clone(), (value.clone(), created, self.revision, version + 1, *lease));
            }
        }
    }

    /// Prepares the member that [`restore`] restores into.
    pub fn seed(&self) -> Etcd {
        Etcd::prepare(&binary(self.minor), "seed", self.dir.path())
    }

    /// Restores the store up to a revision, and starts the member with these flags. Returns the restored keys.
    pub fn restored(&self, at: i64, flags: &[&str], on_progress: OnProgress<'_>) -> (Etcd, Keys) {
        let mut etcd = self.seed();
        let restored = restore(&self.store(), Some(at), self.minor, &etcd, on_progress).unwrap();
        etcd.start("existing", &[etcd.peer()], flags);
        etcd.wait_ready();

        // Read the first revision, because leases may have expired since.
        let options = GetOptions::new().with_prefix().with_revision(restored.revision);
        let read = async { Client::connect([&etcd.client_url], None).await?.get("", Some(options)).await };
        let response = runtime().block_on(read).unwrap();

        let keys = response.kvs().iter().map(|kv| {
            let state =
                (kv.value().into(), kv.create_revision(), kv.mod_revision(), kv.version(), kv.lease());
            (kv.key().into(), state)
        });
        (etcd, keys.collect())
    }
}

/// Restores a store or a snapshot into the directory of a member, with the binaries of `minor`.
pub fn restore(
    from: &Path,
    at: Option<i64>,
    minor: Minor,
    member: &Etcd,
    on_progress: OnProgress<'_>,
) -> Result<Restored, RestoreError> {
    let url = from.display().to_string();
    let at = at.map(RecoveryTarget::Revision);
    let source = Source { own_cluster: "_/demo".into(), url, cluster: None, at, highest_revision: None };

    let binaries = EtcdBinaries::locate(&binary(minor).path).unwrap();
    let name = MemberName(member.name.clone());
    let seed = Seed { name: &name, peer_url: &member.peer_url, token: "restored", dir: &member.dir };

    runtime().block_on(async {
        Origin::find(&source, &[])
            .await?
            .restore(&binaries, &seed, None, async { Default::default() }, on_progress)
            .await
            .map(|(restored, _)| restored)
    })
}

/// Returns the files below a directory.
pub fn files_below(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    entries
        .flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] })
        .collect()
}

fn absolute(key: &str) -> PathBuf {
    Path::new("/").join(key)
}
