//! Streams snapshots into and out of the store, with only a few parts in memory.

use std::{
    fs,
    io::{self, BufRead, Write},
    path::Path as File,
};

use futures::TryFutureExt;
use object_store::{ObjectStoreExt, WriteMultipart};
use quorate_etcd::snapshot::{self, Checksum, Snapshot, SnapshotError};
use quorate_util::files::FileError;

use super::{DISK, Store, StoreError, path};
use crate::{
    OnProgress,
    format::{
        encoding::{
            DecodeError, decode, foreign_form, is_encoded,
            worker::{self, CHUNK_SIZE, Hashed},
        },
        keys::Identities,
        layout::{BackupLocation, Manifest},
    },
    large_files::{STEP, flush},
};

/// S3's minimum part size, and its maximum number of parts in an object.
const PART: u64 = 5 * 1024 * 1024;
const PARTS: u64 = 10_000;
/// The number of parts that are uploaded concurrently while the next part is filled.
const UPLOADS: usize = 2;
/// The size of a download range. Each range has its own timeout and retries, so a large snapshot has no
/// overall deadline.
const RANGE: u64 = 8 * 1024 * 1024;
/// The range size for a local directory. It is smaller because any free thread may do the read, and the
/// allocator retains this much memory for each thread.
const DISK_RANGE: u64 = 512 * 1024;

impl Store {
    /// Uploads a snapshot in the store's encoding. Returns the size and the SHA-256 of the stored object.
    pub(crate) async fn upload<E: From<StoreError> + From<SnapshotError>>(
        &self,
        snapshot: Snapshot,
        location: &BackupLocation,
        on_progress: OnProgress<'_>,
    ) -> Result<(u64, String), E> {
        let size = snapshot.size();
        let encoding = self.protection.encoding.names();
        let key = location.encoded_snapshot(&encoding);
        self.create_dir(&location.dir).await?;
        let multipart = self
            .with_deadline("writing", &key, self.inner.put_multipart(&path(&key)))
            .await?;

        // Encryption makes data that cannot be compressed slightly larger.
        let part_size = PART.max((size + size / 100).div_ceil(PARTS));
        let parts =
            WriteMultipart::new_with_chunk_size(multipart, usize::try_from(part_size).unwrap_or(usize::MAX));
        let mut upload = Upload { store: self, key, parts, unflushed: 0 };

        let mut done = 0;
        let on_part = |part: &[u8]| {
            done += part.len() as u64;
            on_progress("uploading", done, size);
        };
        let result = if encoding.is_empty() {
            upload.send_plain::<E>(snapshot, on_part).await
        } else {
            upload.send_encoded::<E>(snapshot, on_part).await
        };

        match result {
            Ok(stored) => {
                upload.finish().await?;
                Ok(stored)
            }
            Err(error) => {
                upload.abort().await;
                Err(error)
            }
        }
    }

    /// Downloads a backup's snapshot into a file that only its owner can read, decodes it, and checks it against the
    /// manifest. Without a file, the snapshot is only checked.
    ///
    /// # Errors
    /// Returns an error if the snapshot cannot be downloaded, decrypted or written, or is damaged.
    pub async fn fetch(
        &self,
        location: &BackupLocation,
        manifest: &Manifest,
        file: Option<&File>,
        on_progress: OnProgress<'_>,
    ) -> Result<(), StoreError> {
        let key = self.secrets(location).await?.snapshot;
        match self.download(&key, manifest.size, file, on_progress).await {
            Ok(sha256) if sha256 == manifest.sha256 => Ok(()),
            Ok(_) => Err(self.damaged(&key, "its SHA-256 does not match the manifest")),
            Err(error) if error.needs_key() => {
                Err(self.damaged(&key, "its recipients differ from those of the rest of the backup"))
            }
            Err(error) => Err(error),
        }
    }

    /// Downloads and decodes a snapshot, checks its size and trailing checksum, and returns the SHA-256 of the stored
    /// object.
    pub(crate) async fn download(
        &self,
        key: &str,
        size: u64,
        file: Option<&File>,
        on_progress: OnProgress<'_>,
    ) -> Result<String, StoreError> {
        let write_error =
            |error| StoreError::from(FileError::io("writing", file.unwrap_or(key.as_ref()), error));
        let path = path(key);
        self.check_size(key, size).await?;

        let output = LocalCopy {
            file: file.map(snapshot::private).transpose().map_err(write_error)?,
            sum: Checksum::default(),
            unflushed: 0,
        };

        let (sender, input) = worker::input();
        let received = async move {
            let length = if self.base == DISK { DISK_RANGE } else { RANGE };
            let mut done = 0;
            while done < size && !sender.is_closed() {
                on_progress("fetching", done, size);
                let range = done..size.min(done + length);
                done = range.end;

                let bytes = self.with_deadline("reading", key, self.inner.get_range(&path, range)).await?;
                for piece in bytes.chunks(CHUNK_SIZE) {
                    // A send fails only if the worker has failed, which reports the cause.
                    let _ = sender.send(piece.to_vec()).await;
                }
            }
            Ok::<_, StoreError>(())
        };

        let identities = self.identities.clone();
        let written = worker::run(move || output.fill(input, &identities));
        let (received, written) = tokio::join!(received, written);

        // To the worker, a failed download looks like a truncated object.
        received?;
        match written {
            Ok(Some(sha256)) => Ok(sha256),
            Ok(None) => Err(self.damaged(key, "the trailing SHA-256 checksum does not match")),
            Err(DecodeError::Output(error)) => Err(write_error(error)),
            Err(error) => Err(self.undecodable(key, error)),
        }
    }

    async fn check_size(&self, key: &str, size: u64) -> Result<(), StoreError> {
        let found = self.with_deadline("reading", key, self.inner.head(&path(key))).await?.size;
        if found != size {
            return Err(self.damaged(key, format!("it has {found} bytes instead of {size}")));
        }

        Ok(())
    }

    /// Checks that an object has this size and is not archived.
    pub(crate) async fn check_available(&self, key: &str, size: u64) -> Result<(), StoreError> {
        self.check_size(key, size).await?;
        self.with_deadline("reading", key, self.inner.get_range(&path(key), 0..1))
            .await
            .map(drop)
    }

    /// Checks that the object which the store's URL names can be decoded, by reading only its start.
    pub(crate) async fn check_object_key(&self, size: u64) -> Result<(), StoreError> {
        let key = self.prefix();
        let range = 0..size.min(DISK_RANGE);
        let start = self
            .with_deadline("reading", key, self.inner.get_range(&self.prefix, range))
            .await?;
        if let Some(advice) = foreign_form(&start) {
            return Err(self.damaged(key, advice));
        }

        let identities = self.identities.clone();
        match worker::run(move || decode(&identities, &*start, io::sink())).await {
            Err(error @ (DecodeError::NoKey | DecodeError::WrongKey)) => Err(self.undecodable(key, error)),
            _ => Ok(()),
        }
    }
}

/// The local copy of a snapshot. It is flushed in steps, as [`crate::large_files`] explains.
struct LocalCopy {
    file: Option<fs::File>,
    sum: Checksum,
    unflushed: u64,
}

impl LocalCopy {
    /// Decodes `input` into the copy. Returns the SHA-256 of the input, or `None` if the snapshot's checksum is wrong.
    fn fill(
        mut self,
        mut input: worker::Input,
        identities: &Identities,
    ) -> Result<Option<String>, DecodeError> {
        if !is_encoded(input.fill_buf()?) {
            decode(identities, input, &mut self)?;
            return Ok(self.sum.fits().then(|| self.sum.into_file_hash()));
        }

        let mut input = Hashed::new(input);
        decode(identities, &mut input, &mut self)?;
        let (_, sha256) = input.finish();
        Ok(self.sum.fits().then_some(sha256))
    }
}

impl Write for LocalCopy {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Some(file) = &mut self.file {
            file.write_all(bytes)?;
        }
        self.sum.add(bytes);

        self.unflushed += bytes.len() as u64;
        if self.unflushed >= STEP {
            self.flush()?;
        }

        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.unflushed = 0;
        self.file.as_ref().map_or(Ok(()), fs::File::sync_data)
    }
}

/// An upload in progress. The object becomes visible only after [`Upload::finish`].
struct Upload<'s> {
    store: &'s Store,
    key: String,
    parts: WriteMultipart,
    /// The number of bytes written since the last flush, for a local store.
    unflushed: u64,
}

impl Upload<'_> {
    /// Sends a snapshot as it is. Returns its size and SHA-256.
    async fn send_plain<E: From<StoreError> + From<SnapshotError>>(
        &mut self,
        mut snapshot: Snapshot,
        mut on_part: impl FnMut(&[u8]),
    ) -> Result<(u64, String), E> {
        let size = snapshot.size();
        while let Some(part) = snapshot.part().await? {
            self.write(part.blob()).await?;
            on_part(part.blob());
        }

        Ok((size, snapshot.sha256()))
    }

    /// Sends a snapshot through a worker that encodes it. Returns the size and the SHA-256 of the result.
    async fn send_encoded<E: From<StoreError> + From<SnapshotError>>(
        &mut self,
        mut snapshot: Snapshot,
        mut on_part: impl FnMut(&[u8]),
    ) -> Result<(u64, String), E> {
        let (sender, input) = worker::input();
        let (output, mut receiver) = worker::output();

        let receive = async move {
            while let Some(part) = snapshot.part().await? {
                // A send fails only if the worker has failed, which reports the cause.
                if sender.send(part.blob().to_vec()).await.is_err() {
                    break;
                }
                on_part(part.blob());
            }
            Ok::<_, E>(())
        };

        let store = self.store;
        let key = self.key.clone();
        let encoding = store.protection.encoding.clone();
        let encode = worker::run(move || {
            let mut output = Hashed::new(output);
            encoding.encode(input, &mut output).map(|()| output.finish())
        })
        .map_err(|error| E::from(store.failed("writing", &key, error.to_string())));

        let write = async {
            while let Some(bytes) = receiver.recv().await {
                self.write(&bytes).await?;
            }
            Ok::<_, E>(())
        };

        let ((), stored, ()) = futures::try_join!(receive, encode, write)?;
        Ok(stored)
    }

    /// Appends bytes. Waits while [`UPLOADS`] parts are in flight, which bounds the memory use.
    async fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let capacity = self.parts.wait_for_capacity(UPLOADS);
        self.store.with_deadline("writing", &self.key, capacity).await?;
        self.parts.write(bytes);

        self.unflushed += bytes.len() as u64;
        if self.store.base == DISK && self.unflushed >= STEP {
            self.unflushed = 0;
            // Ignore errors here, because `finish` reports a disk failure.
            let _ = flush(self.store.staging_path(&self.key).as_ref()).await;
        }

        Ok(())
    }

    async fn finish(self) -> Result<(), StoreError> {
        self.store.with_deadline("writing", &self.key, self.parts.finish()).await?;
        self.store.inherit_owner(&self.key).await;
        Ok(())
    }

    /// Aborts the upload and deletes its parts, on a best-effort basis.
    async fn abort(self) {
        // Ignore a failure. The bucket's lifecycle rule, or retention for a local store, deletes the parts
        // later.
        let _ = self.store.with_deadline("writing", &self.key, self.parts.abort()).await;
    }
}
