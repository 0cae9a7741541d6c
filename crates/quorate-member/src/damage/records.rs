//! Checks that etcd can decode the records of its database. Pages have no checksums, so a record that was changed into
//! another valid record shows only when members are compared.

use prost::Message;
use serde::de::IgnoredAny;

/// Returns whether a record is valid. Unknown buckets, keys and fields are valid, because another version may add them.
pub(super) fn is_valid(bucket: &[u8], key: &[u8], value: &[u8]) -> bool {
    match (bucket, key) {
        // The root holds only buckets.
        (b"", _) => false,
        (b"key", _) => is_revision(key) && KeyValue::decode(value).is_ok(),
        (b"lease", _) => LeaseOrAlarm::decode(value).is_ok(),
        (b"alarm", _) => LeaseOrAlarm::decode(key).is_ok(),
        (b"authUsers" | b"authRoles", _) => UserOrRole::decode(value).is_ok(),
        (b"members", _) => is_member_id(key) && is_json(value),
        (b"members_removed", _) => is_member_id(key),
        (b"meta", b"consistent_index" | b"term") | (b"auth", b"authRevision") => value.len() == 8,
        (b"meta", b"scheduledCompactRev" | b"finishedCompactRev") => is_revision(value),
        (b"meta", b"confState") | (b"cluster", b"downgrade") => is_json(value),
        (b"meta", b"storageVersion") | (b"cluster", b"clusterVersion") => is_version(value),
        _ => true,
    }
}

/// A revision is two big-endian numbers that are not negative, and a mark if it is a deletion.
fn is_revision(bytes: &[u8]) -> bool {
    matches!(bytes.len(), 17 | 18) && matches!(bytes, [..0x80, _, _, _, _, _, _, _, b'_', ..0x80, ..])
}

fn is_member_id(bytes: &[u8]) -> bool {
    bytes.len() <= 16 && bytes.iter().all(u8::is_ascii_hexdigit)
}

fn is_json(bytes: &[u8]) -> bool {
    serde_json::from_slice::<IgnoredAny>(bytes).is_ok()
}

fn is_version(bytes: &[u8]) -> bool {
    bytes.split(|byte| b".-+".contains(byte)).take(3).map(is_number).eq([true; 3])
}

fn is_number(bytes: &[u8]) -> bool {
    !bytes.is_empty() && bytes.iter().all(u8::is_ascii_digit)
}

/// `mvccpb.KeyValue`.
#[derive(Message)]
struct KeyValue {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(uint64, tag = "2")]
    create_revision: u64,
    #[prost(uint64, tag = "3")]
    mod_revision: u64,
    #[prost(uint64, tag = "4")]
    version: u64,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
    #[prost(uint64, tag = "6")]
    lease: u64,
}

/// The ID and TTL of a `leasepb.Lease`, or the member and type of an `etcdserverpb.AlarmMember`.
#[derive(Message)]
struct LeaseOrAlarm {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    value: u64,
}

/// The start of an `authpb.User` or an `authpb.Role`.
#[derive(Message)]
struct UserOrRole {
    #[prost(bytes = "vec", tag = "1")]
    name: Vec<u8>,
}
