//! A temporary copy of a member's database, which yields the same changes as a watch.

use std::{io, path::Path, sync::Arc};

use quorate_etcd::{
    Call, Change, Failure, HistoryError, MemberClient, RawError,
    snapshot::{SnapshotError, check_free_space},
};
use tokio::{
    fs::File,
    io::{AsyncWriteExt, BufWriter},
};

use crate::{
    bolt::{Bolt, Flow},
    etcd::database::{compacted_revision, decode_change, decode_revision, last_revision},
    format::encoding::worker,
    large_files,
};

/// The approximate number of bytes that are read or written at once.
const BATCH: usize = 1 << 20;

/// A snapshot in a file without a name, so that a crash leaves no data behind.
pub(crate) struct DatabaseCopy {
    /// The last revision, of which the copy has all changes.
    pub revision: i64,
    /// The size of the file.
    pub bytes: u64,
    compacted: i64,
    member: String,
    file: File,
    bolt: Arc<Bolt>,
}

impl DatabaseCopy {
    pub(super) async fn download(member: &MemberClient, dir: &Path) -> Result<Self, SnapshotError> {
        let failed = |source| SnapshotError::NotKept { path: dir.to_owned(), source };
        let file = File::from_std(tempfile::tempfile_in(dir).map_err(failed)?);
        let mut snapshot = member.snapshot().await?;
        check_free_space(dir, snapshot.size())?;

        let mut output = BufWriter::with_capacity(BATCH, file);
        let mut unflushed = 0;
        while let Some(part) = snapshot.part().await? {
            output.write_all(part.blob()).await.map_err(failed)?;
            unflushed += part.blob().len() as u64;
            if unflushed >= large_files::STEP {
                output.get_ref().sync_data().await.map_err(failed)?;
                unflushed = 0;
            }
        }
        output.flush().await.map_err(failed)?;

        Self::open(member, output.into_inner()).await.map_err(failed)
    }

    async fn open(member: &MemberClient, file: File) -> io::Result<Self> {
        let bolt = Bolt::open(file.try_clone().await?.into_std().await)?;
        Ok(Self {
            revision: last_revision(&bolt)?.unwrap_or_default(),
            bytes: file.metadata().await?.len(),
            compacted: compacted_revision(&bolt)?.unwrap_or_default(),
            member: member.endpoint().client_url.clone(),
            file,
            bolt: Arc::new(bolt),
        })
    }

    /// Starts to read the changes of the revisions from `first` to `last`.
    pub(crate) fn changes(&self, first: i64, last: i64) -> Result<Cursor<'_>, HistoryError> {
        if first < self.compacted {
            return Err(HistoryError::Compacted(self.compacted));
        }

        Ok(Cursor { copy: self, next: Some(first.to_be_bytes().to_vec()), last })
    }

    pub(super) async fn shrink(self) {
        // Closing the file frees whatever remains.
        let _ = large_files::shrink_open(self.file).await;
    }
}

/// A position among the changes of a [`DatabaseCopy`].
pub(crate) struct Cursor<'c> {
    copy: &'c DatabaseCopy,
    /// The key of the next record, or `None` at the end.
    next: Option<Vec<u8>>,
    last: i64,
}

impl Cursor<'_> {
    /// Returns the next changes with their revisions. The last revision may continue in the next call.
    pub(crate) async fn next(&mut self) -> Result<Option<Vec<(i64, Change)>>, Failure> {
        let Some(from) = self.next.take() else {
            return Ok(None);
        };
        let bolt = Arc::clone(&self.copy.bolt);
        let last = self.last;

        let batch = worker::run(move || read_batch(&bolt, &from, last)).await.map_err(|error| {
            let message = format!("cannot read the history in its snapshot: {error}");
            Failure::new(Call::Snapshot, &self.copy.member, RawError::Lost, message)
        })?;
        self.next = batch.next;
        Ok(Some(batch.changes))
    }
}

#[derive(Default)]
struct Batch {
    changes: Vec<(i64, Change)>,
    next: Option<Vec<u8>>,
}

fn read_batch(bolt: &Bolt, from: &[u8], last: i64) -> io::Result<Batch> {
    let mut batch = Batch::default();
    let mut bytes = 0;
    bolt.scan("key", from, |key, record| {
        let Some(revision) = decode_revision(key) else {
            return Flow::Invalid;
        };
        if revision > last {
            return Flow::Stop;
        }
        if bytes >= BATCH {
            batch.next = Some(key.to_vec());
            return Flow::Stop;
        }

        let Ok(change) = decode_change(key, record) else {
            return Flow::Invalid;
        };
        // A restore raises the revision with an empty record, which no watch receives.
        if !change.key.is_empty() {
            bytes += crate::backlog::change_size(&change);
            batch.changes.push((revision, change));
        }

        Flow::Continue
    })?;

    Ok(batch)
}
