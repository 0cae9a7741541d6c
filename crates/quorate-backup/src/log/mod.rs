//! The change log, which allows a cluster to be restored to any revision between backups.
//!
//! The log holds one transaction for each revision, and is stored in segments. A stored segment is a
//! [`Segment`] protobuf message followed by its SHA-256.

mod segments;

use prost::Message;
use ring::digest::{SHA256, digest};

pub use self::segments::{Chain, Gap, SegmentName, chain};
use quorate_etcd::{
    Change,
    snapshot::{HASH, Sum},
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
        let mut bytes = self.encode_to_vec();
        let hash = digest(&SHA256, &bytes);
        bytes.extend_from_slice(hash.as_ref());
        bytes
    }

    /// Decodes a stored segment.
    ///
    /// # Errors
    /// Returns a description of the damage if the checksum or the encoding is invalid.
    pub fn read(bytes: &[u8]) -> Result<Self, String> {
        let mut sum = Sum::default();
        sum.add(bytes);
        let content = bytes.len().checked_sub(HASH).and_then(|end| bytes.get(..end));
        match content.filter(|_| sum.fits()) {
            Some(content) => Self::decode(content).map_err(|error| error.to_string()),
            None => Err("the trailing SHA-256 checksum does not match".to_owned()),
        }
    }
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
        assert_eq!(Segment::read(&bytes), Ok(segment));
        for end in [0, 5, bytes.len() - 1] {
            assert!(Segment::read(&bytes[..end]).is_err());
        }
        let mut flipped = bytes;
        flipped[3] ^= 1;
        assert!(Segment::read(&flipped).unwrap_err().contains("SHA-256"));
    }
}
