//! Reads a write-ahead log by the rules of etcd's `wal/decoder.go`, one record at a time.

use crc_fast::{CrcAlgorithm, Digest};
use prost::Message;
use quorate_plan::evidence::Integrity;

use super::reader::{InspectionError, Reader, array, size};

/// The size of the length that precedes a record.
const FRAME: u64 = 8;
/// The unit that a disk writes atomically.
const SECTOR: u64 = 512;
const METADATA: u64 = 1;
const ENTRY: u64 = 2;
const STATE: u64 = 3;
const CRC: u64 = 4;
const SNAPSHOT: u64 = 5;

/// What the segments that were read so far contain.
#[derive(Default)]
pub(super) struct Log {
    /// The checksum of the data of all records.
    crc: u32,
    /// The IDs of the member and the cluster, which each segment repeats.
    metadata: Option<Vec<u8>>,
    /// The log has every entry after this index, up to `last`.
    base: u64,
    last: u64,
    pub commit: u64,
    snapshots: Vec<Snapshot>,
}

/// The result of reading at an offset of a segment.
enum RecordOutcome {
    Valid {
        next_offset: u64,
    },
    /// The rest of the segment is preallocated.
    End,
    /// The record was written only in part.
    Torn,
    Corrupt,
}

impl Log {
    /// Reads the next segment. Only the last segment may end in a torn write, which etcd cuts off.
    pub(crate) fn read(&mut self, segment: &Reader<'_>, is_last: bool) -> Result<(), InspectionError> {
        let mut offset = 0;
        while offset < segment.length {
            match self.read_record(segment, offset)? {
                RecordOutcome::Valid { next_offset } => offset = next_offset,
                RecordOutcome::End => break,
                RecordOutcome::Torn if is_last => break,
                RecordOutcome::Torn | RecordOutcome::Corrupt => {
                    let finding =
                        format!("{} has an invalid record at byte {offset}", segment.path.display());
                    return Err(InspectionError::Damage(Integrity::CorruptLog, finding));
                }
            }
        }
        Ok(())
    }

    fn read_record(&mut self, segment: &Reader<'_>, offset: u64) -> Result<RecordOutcome, InspectionError> {
        let start = offset + FRAME;
        if start > segment.length {
            return Ok(RecordOutcome::Torn);
        }

        let frame = u64::from_le_bytes(array(&segment.read(offset, FRAME)?, 0)?);
        if frame == 0 {
            return Ok(RecordOutcome::End);
        }

        // The low 56 bits hold the length. If the top bit is set, the top byte also holds the padding.
        let length = frame & (u64::MAX >> 8);
        let padding = (frame >> 63) * ((frame >> 56) & 7);
        let next_offset = start + length + padding;
        if next_offset > segment.length {
            return Ok(RecordOutcome::Torn);
        }

        let bytes = segment.read(start, length + padding)?;
        let Some(record) = self.decode_intact(&bytes, size(length)?) else {
            if has_empty_sector(start, &bytes)? {
                return Ok(RecordOutcome::Torn);
            }
            return Ok(RecordOutcome::Corrupt);
        };

        let is_valid = self.accept(&record);
        if !is_valid {
            return Ok(RecordOutcome::Corrupt);
        }
        Ok(RecordOutcome::Valid { next_offset })
    }

    /// Decodes the record in the first `length` bytes, unless the record is malformed or has the wrong checksum.
    fn decode_intact(&self, bytes: &[u8], length: usize) -> Option<Record> {
        let Some(Ok(record)) = bytes.get(..length).map(Record::decode) else {
            return None;
        };

        let is_intact = record.kind == CRC || record.crc == self.checksum(&record.data);
        is_intact.then_some(record)
    }

    /// Returns the index of the raft snapshot from which etcd starts, or 0, and checks that the log continues from there.
    /// `is_available` receives the term and the index of a snapshot.
    pub(crate) fn start(&self, is_available: impl Fn(u64, u64) -> bool) -> Result<u64, InspectionError> {
        let committed = self.snapshots.iter().filter(|snapshot| snapshot.index <= self.commit);
        let available = committed.filter(|snapshot| is_available(snapshot.term, snapshot.index));
        let start = available.map(|snapshot| snapshot.index).max().unwrap_or(0);

        let finding = if self.metadata.is_none() {
            "the log lacks the ID of the member".to_owned()
        } else if self.base > start {
            format!("the log lacks entry {}, and the last raft snapshot is at {start}", self.base)
        } else if self.commit > self.last.max(start) {
            format!("the log ends before the committed entry {}", self.commit)
        } else {
            return Ok(start);
        };
        Err(InspectionError::Damage(Integrity::IncompleteLog, finding))
    }

    #[expect(clippy::cast_possible_truncation, reason = "the checksum has 32 bits")]
    fn checksum(&self, data: &[u8]) -> u32 {
        let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!self.crc));
        digest.update(data);
        digest.finalize() as u32
    }

    /// Adds a record, and returns whether it is valid. The checksum does not cover the type.
    fn accept(&mut self, record: &Record) -> bool {
        let data = record.data.as_slice();
        let previous = std::mem::replace(&mut self.crc, record.crc);

        match record.kind {
            // The oldest segment continues the checksum of a segment that etcd has deleted.
            CRC => return previous == 0 || previous == record.crc,
            METADATA => return self.metadata.get_or_insert_with(|| data.to_vec()).as_slice() == data,
            ENTRY if let Ok(Position { index }) = Position::decode(data) => {
                // A new leader may overwrite entries, and a snapshot from the leader skips entries.
                let before = index.saturating_sub(1);
                self.base = if before > self.last {
                    before
                } else {
                    self.base.min(before)
                };
                self.last = index;
            }
            STATE if let Ok(Position { index }) = Position::decode(data) => self.commit = index,
            SNAPSHOT if let Ok(snapshot) = Snapshot::decode(data) => self.snapshots.push(snapshot),
            _ => return false,
        }
        true
    }
}

/// Returns whether the part of a record in any one sector is all zeros, by which etcd recognizes a torn write.
fn has_empty_sector(offset: u64, bytes: &[u8]) -> Result<bool, InspectionError> {
    let (first, rest) = bytes.split_at_checked(size(SECTOR - offset % SECTOR)?).unwrap_or((bytes, &[]));
    let mut sectors = std::iter::once(first).chain(rest.chunks(size(SECTOR)?));
    Ok(sectors.any(|sector| !sector.is_empty() && sector.iter().all(|byte| *byte == 0)))
}

/// `walpb.Record`.
#[derive(Message)]
struct Record {
    #[prost(uint64, tag = "1")]
    kind: u64,
    #[prost(uint32, tag = "2")]
    crc: u32,
    #[prost(bytes = "vec", tag = "3")]
    data: Vec<u8>,
}

/// The index of a `raftpb.Entry`, or the commit index of a `raftpb.HardState`.
#[derive(Message)]
struct Position {
    #[prost(uint64, tag = "3")]
    index: u64,
}

/// `walpb.Snapshot`.
#[derive(Message)]
struct Snapshot {
    #[prost(uint64, tag = "1")]
    index: u64,
    #[prost(uint64, tag = "2")]
    term: u64,
}
