//! Reads and writes the objects of the change log.

use std::{io, sync::Arc};

use super::{MAX_SEGMENT, Store, StoreError};
use crate::{
    format::encoding::worker,
    log::{Digests, Mark, Payload, Segment, SegmentName, Stored, digests::first_difference},
    timeline::{Range, Timeline},
};

impl Store {
    pub(crate) async fn put_segment(&self, name: &SegmentName, segment: &Stored) -> Result<(), StoreError> {
        let key = name.key();
        let mut bytes = segment.write();

        let encoding = self.protection.encoding.names();
        if !encoding.is_empty() {
            let protection = Arc::clone(&self.protection);
            let mut outline = segment.outline();
            let wrapped = worker::run(move || {
                let mut payload = Payload { encoding, ..Payload::default() };
                protection.encoding.encode(bytes.as_slice(), &mut payload.bytes)?;
                if protection.encoding.encrypts() {
                    payload.is_keyed = protection.key.is_some();
                    outline.digests = protection.mask(&worker::sha256(&payload.bytes), true, outline.digests);
                }
                Ok(outline.write_with(payload))
            });
            bytes = wrapped
                .await
                .map_err(|error: io::Error| self.failed("writing", &key, error.to_string()))?;
        }

        self.create_dir(&SegmentName::dir(&name.timeline_dir)).await?;
        self.put(&key, bytes).await
    }

    pub(crate) async fn put_mark(&self, timeline_dir: &str, mark: Mark) -> Result<(), StoreError> {
        self.create_dir(&SegmentName::dir(timeline_dir)).await?;
        self.put(&mark.key(timeline_dir), Vec::new()).await
    }

    /// Reads the numbers, times and digests of a segment's revisions, which needs no private key.
    pub(crate) async fn segment_outline(&self, name: &SegmentName) -> Result<Stored, StoreError> {
        let (mut stored, payload, encrypted) = self.read_segment(&name.key()).await?;
        if encrypted {
            stored.digests =
                self.protection
                    .mask(&worker::sha256(&payload.bytes), payload.is_keyed, stored.digests);
        }
        Ok(stored)
    }

    /// Reads the next segment of a replay. `known` holds the digests of the backup or of the segment before.
    pub(crate) async fn next_segment(
        &self,
        name: &SegmentName,
        known: &mut Digests,
    ) -> Result<Segment, StoreError> {
        self.continuing(name, self.decoded_segment(name).await?, known)
    }

    /// Reads and decodes a segment, which must then pass [`Self::continuing`].
    pub(crate) async fn decoded_segment(&self, name: &SegmentName) -> Result<Stored, StoreError> {
        let key = name.key();
        let (stored, payload, _) = self.read_segment(&key).await?;
        if payload.encoding.is_empty() {
            return Ok(stored);
        }

        let bytes = self.decode(&key, payload.bytes, MAX_SEGMENT).await?;
        Stored::read(&bytes).map_err(|error| self.damaged(&key, error))
    }

    /// Returns the segment if it continues the history of the digests in `known`, and replaces those with its own.
    pub(crate) fn continuing(
        &self,
        name: &SegmentName,
        stored: Stored,
        known: &mut Digests,
    ) -> Result<Segment, StoreError> {
        if let Some(revision) = first_difference(known, &stored.digests) {
            let reason = format!(
                "it belongs to another history, which differs at revision {revision}, so two copies of the cluster \
                 wrote to this timeline; choose an earlier point with --at"
            );
            return Err(self.damaged(&name.key(), reason));
        }

        *known = stored.digests;
        Ok(stored.segment)
    }

    /// Returns the one of `names` that an error shows to be damaged, archived or gone.
    pub(crate) fn unusable_segment<'n>(
        &self,
        error: &StoreError,
        names: &'n [SegmentName],
    ) -> Option<&'n SegmentName> {
        let (StoreError::Damaged { location, .. } | StoreError::Failed { location, .. }) = error else {
            return None;
        };
        if !error.is_unusable_object() {
            return None;
        }

        names.iter().find(|name| self.url_for(&name.key()) == *location)
    }

    /// Reads a segment without decoding it. Also returns whether it is encrypted.
    async fn read_segment(&self, key: &str) -> Result<(Stored, Payload, bool), StoreError> {
        let bytes = self
            .read(key, MAX_SEGMENT)
            .await?
            .ok_or_else(|| self.damaged(key, "it does not exist any more"))?;
        let (stored, payload) =
            Stored::read_with_payload(&bytes).map_err(|error| self.damaged(key, error))?;
        let encrypted = self.is_encrypted(key, &payload.encoding)?;
        Ok((stored, payload, encrypted))
    }

    /// Reads what [`Timeline::complete_ranges`] needs to know of the end of a range. If the cluster was idle by then, that
    /// is nothing. A segment that turns out to be damaged is noted in `timeline`.
    ///
    /// # Errors
    /// Returns an error if the store cannot be read.
    pub async fn load_end(&self, timeline: &mut Timeline, range: Range) -> Result<(), StoreError> {
        for name in timeline.segments_to_date(range) {
            let revisions = match self.segment_outline(&name).await {
                Ok(stored) => stored.outline().segment.revisions,
                Err(StoreError::Damaged { .. }) => {
                    timeline.damaged.insert(name.key());
                    continue;
                }
                // The segments before it are older still.
                Err(error) if error.is_archived() => break,
                Err(error) => return Err(error),
            };

            if let Some(prompt) = revisions.into_iter().rfind(|revision| !revision.late) {
                timeline.outline.push(prompt);
                break;
            }
        }

        Ok(())
    }
}
