//! The log of changes between backups: with it a cluster comes back as it was at any revision.
//!
//! It has one transaction a revision, in segments. A segment is a protobuf message, [`Segment`], with its SHA-256 behind it.

mod segments;

use prost::Message;
use ring::digest::{SHA256, digest};

pub use self::segments::{Chain, Gap, SegmentName, chain};
use quorate_etcd::{
    Change,
    snapshot::{HASH, Sum},
};

/// Revisions that follow each other.
#[derive(Clone, PartialEq, Message)]
pub struct Segment {
    /// The first one first, and none left out.
    #[prost(message, repeated, tag = "1")]
    pub revisions: Vec<Revision>,
    /// The leases that are named in it, and had not run out when it was written.
    #[prost(message, repeated, tag = "2")]
    pub leases: Vec<Lease>,
}

/// What happened at once.
#[derive(Clone, PartialEq, Message)]
pub struct Revision {
    /// Its number.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// When it was recorded, in milliseconds since 1970.
    #[prost(int64, tag = "2")]
    pub time: i64,
    /// What became of each key.
    #[prost(message, repeated, tag = "3")]
    pub changes: Vec<Change>,
    /// Whether it was read afterwards: it may have happened at any time since the one before it.
    #[prost(bool, tag = "4")]
    pub late: bool,
}

/// How long a lease lives that nobody renews.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Lease {
    /// Its ID.
    #[prost(int64, tag = "1")]
    pub id: i64,
    /// In seconds.
    #[prost(int64, tag = "2")]
    pub time: i64,
}

impl Segment {
    /// As it is stored.
    pub fn write(&self) -> Vec<u8> {
        let mut bytes = self.encode_to_vec();
        let hash = digest(&SHA256, &bytes);
        bytes.extend_from_slice(hash.as_ref());
        bytes
    }

    /// Reads one; the error says how it is damaged.
    ///
    /// # Errors
    /// When it is not what was written.
    pub fn read(bytes: &[u8]) -> Result<Self, String> {
        let mut sum = Sum::default();
        sum.add(bytes);
        let content = bytes.len().checked_sub(HASH).and_then(|end| bytes.get(..end));
        match content.filter(|_| sum.fits()) {
            Some(content) => Self::decode(content).map_err(|error| error.to_string()),
            None => Err("its last bytes are not the SHA-256 of the rest".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_is_read_as_it_is_written() {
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
