//! The change log, which allows a cluster to be restored to any revision between backups.
//!
//! The log holds one transaction for each revision, and is stored in segments. A stored segment is a
//! protobuf message with the fields of [`Segment`] and, since format 2, those of an envelope, followed by its
//! SHA-256. A compressed or encrypted segment is wrapped in a second one, which has only the numbers and times of
//! the revisions.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

mod buffer;
pub(crate) mod digests;
mod segments;

use jiff::Timestamp;
use prost::Message;
use ring::digest::{SHA256, digest};

pub(crate) use self::buffer::{Buffer, LATE};
pub use self::segments::{Log, Mark, SegmentName, chain};
pub(crate) use self::{
    digests::Digests,
    segments::{Chain, Gap},
};
use quorate_etcd::{
    Change,
    snapshot::{Checksum, HASH},
};

/// A run of consecutive revisions.
#[derive(Clone, PartialEq, Message)]
pub struct Segment {
    /// The revisions in ascending order, without gaps.
    #[prost(message, repeated, tag = "1")]
    pub revisions: Vec<Revision>,
    /// The leases that the changes refer to, except those that had expired when the segment was written.
    #[prost(message, repeated, tag = "2")]
    pub leases: Vec<Lease>,
}

/// The changes of one transaction.
#[derive(Clone, PartialEq, Message)]
pub struct Revision {
    /// The etcd revision number.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// The time at which the revision was recorded, in milliseconds since the Unix epoch.
    #[prost(int64, tag = "2")]
    pub time: i64,
    /// The puts and deletes.
    #[prost(message, repeated, tag = "3")]
    pub changes: Vec<Change>,
    /// Whether the revision was read with a delay. If so, it may have been committed at any time since the
    /// previous revision.
    #[prost(bool, tag = "4")]
    pub late: bool,
}

/// A lease and its TTL.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Lease {
    /// The etcd lease ID.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// The granted TTL, in seconds.
    #[prost(int64, tag = "2")]
    pub time: i64,
}

impl Segment {
    /// Encodes the segment and appends its checksum.
    pub fn write(&self) -> Vec<u8> {
        seal(self.encode_to_vec())
    }

    /// Decodes a stored segment.
    ///
    /// # Errors
    /// Returns a description of the damage if the checksum or the encoding is invalid, and an error if the
    /// segment is compressed or encrypted.
    pub fn read(bytes: &[u8]) -> Result<Self, String> {
        Stored::read(bytes).map(|stored| stored.segment)
    }
}

/// The fields of a stored segment that describe its changes. Their tags follow those of [`Segment`].
#[derive(Clone, PartialEq, Message)]
struct Envelope {
    /// The revision of the first digest, which is the revision before the segment.
    #[prost(int64, tag = "3")]
    first: i64,
    /// The digests of consecutive revisions. They are masked if the segment is encrypted.
    #[prost(fixed32, repeated, tag = "4")]
    digests: Vec<u32>,
    /// The transformations of the changes. With any, `payload` holds the segment.
    #[prost(string, repeated, tag = "5")]
    encoding: Vec<String>,
    /// The encoded form of a whole stored segment.
    #[prost(bytes = "vec", tag = "6")]
    payload: Vec<u8>,
    /// See [`Payload::is_keyed`].
    #[prost(bool, tag = "7")]
    is_keyed: bool,
}

/// The encoded part of a stored segment. It is empty if the segment is neither compressed nor encrypted.
#[derive(Default)]
pub(crate) struct Payload {
    pub encoding: Vec<String>,
    pub bytes: Vec<u8>,
    /// Whether the mask of the digests includes [`Protection::key`](crate::Protection::key).
    pub is_keyed: bool,
}

/// A segment, with the digests that tie it to its history.
pub(crate) struct Stored {
    pub segment: Segment,
    /// The digests of the segment's revisions and, since format 2, of the revision before them.
    pub digests: Digests,
}

impl Stored {
    fn new(segment: Segment, previous: Option<u32>) -> Self {
        let revisions = segment
            .revisions
            .iter()
            .map(|revision| (revision.revision, revision.changes.iter().fold(0, digests::add)));
        let previous = segment.revisions.first().map(|first| first.revision - 1).zip(previous);
        Self { digests: revisions.chain(previous).collect(), segment }
    }

    /// Returns the segment's name in the timeline directory `timeline_dir`, or `None` if it has no revisions.
    pub(crate) fn name(&self, timeline_dir: &str) -> Option<SegmentName> {
        let first = self.segment.revisions.first()?;
        let last = self.segment.revisions.last()?;
        let time = Timestamp::from_millisecond(last.time).unwrap_or_default();
        Some(SegmentName {
            timeline_dir: timeline_dir.to_owned(),
            first: first.revision,
            last: last.revision,
            time,
        })
    }

    /// Returns the segment without its changes and leases.
    pub(crate) fn outline(&self) -> Self {
        let revisions = self
            .segment
            .revisions
            .iter()
            .map(|revision| Revision { changes: Vec::new(), ..*revision })
            .collect();
        Self { segment: Segment { revisions, leases: Vec::new() }, digests: self.digests.clone() }
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        self.write_with(Payload::default())
    }

    pub(crate) fn write_with(&self, Payload { encoding, bytes: payload, is_keyed }: Payload) -> Vec<u8> {
        let first = self.digests.keys().next().copied().unwrap_or_default();
        let envelope = Envelope {
            first,
            digests: self.digests.values().copied().collect(),
            encoding,
            payload,
            is_keyed,
        };

        let mut bytes = self.segment.encode_to_vec();
        bytes.extend(envelope.encode_to_vec());
        seal(bytes)
    }

    pub(crate) fn read(bytes: &[u8]) -> Result<Self, String> {
        let (stored, payload) = Self::read_with_payload(bytes)?;
        match payload.encoding.last() {
            Some(name) => Err(format!("it is encoded with {name:?}")),
            None => Ok(stored),
        }
    }

    /// Decodes a stored segment. If it has a payload, the segment is only an outline.
    pub(crate) fn read_with_payload(bytes: &[u8]) -> Result<(Self, Payload), String> {
        let content = unseal(bytes).ok_or("the trailing SHA-256 checksum does not match")?;
        let Envelope { first, digests, encoding, payload, is_keyed } =
            Envelope::decode(content).map_err(|error| error.to_string())?;
        let segment = Segment::decode(content).map_err(|error| error.to_string())?;

        let stored = if digests.is_empty() {
            Self::new(segment, None)
        } else {
            Self { segment, digests: (first..).zip(digests).collect() }
        };
        Ok((stored, Payload { encoding, bytes: payload, is_keyed }))
    }
}

fn seal(mut bytes: Vec<u8>) -> Vec<u8> {
    let hash = digest(&SHA256, &bytes);
    bytes.extend_from_slice(hash.as_ref());
    bytes
}

/// Returns the bytes before the checksum, if that matches.
fn unseal(bytes: &[u8]) -> Option<&[u8]> {
    let mut sum = Checksum::default();
    sum.add(bytes);
    if !sum.fits() {
        return None;
    }

    bytes.get(..bytes.len().checked_sub(HASH)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_round_trips_and_damage_is_detected() {
        let change = |key: &str, value: Option<&str>| Change {
            key: key.into(),
            value: value.map(Into::into),
            lease: 7,
        };
        let changes = vec![change("a", Some("")), change("b", None), change("c", Some("x"))];
        let segment = Segment {
            revisions: vec![Revision { revision: 5, time: 9, changes, late: true }],
            leases: vec![Lease { id: 7, time: 60 }],
        };
        let bytes = segment.write();
        assert_eq!(Segment::read(&bytes).as_ref(), Ok(&segment));
        let stored = Stored::new(segment.clone(), Some(17));
        let read = Stored::read(&stored.write()).unwrap();
        assert_eq!((read.segment, &read.digests), (segment, &stored.digests));
        assert_eq!(Stored::read(&bytes).unwrap().digests, [(5, stored.digests[&5])].into(), "format 1");
        for end in [0, 5, bytes.len() - 1] {
            assert!(Segment::read(&bytes[..end]).is_err());
        }
        let mut flipped = bytes;
        flipped[3] ^= 1;
        assert!(Segment::read(&flipped).unwrap_err().contains("SHA-256"));
    }
}
