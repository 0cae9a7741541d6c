//! A hash that is stable across machines and releases.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

/// Hashes a value for an annotation. The result does not depend on the machine, the
/// Quorate version or the order of object fields.
pub fn fingerprint(value: &impl Serialize) -> String {
    let mut hash = Fnv(0xcbf2_9ce4_8422_2325);
    hash.value(&serde_json::to_value(value).unwrap_or_default());
    format!("{:016x}", hash.0)
}

/// The FNV-1a hash. It is simple and, unlike the standard library's hashers, stable across releases.
struct Fnv(u64);

impl Fnv {
    fn bytes(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = (self.0 ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    fn value(&mut self, value: &Value) {
        match value {
            Value::Object(fields) => {
                let sorted: BTreeMap<_, _> = fields.iter().collect();
                self.bytes(b"{");
                for (name, field) in sorted {
                    self.bytes(name.as_bytes());
                    self.bytes(b":");
                    self.value(field);
                }
                self.bytes(b"}");
            }
            Value::Array(items) => {
                self.bytes(b"[");
                for item in items {
                    self.value(item);
                    self.bytes(b",");
                }
                self.bytes(b"]");
            }
            // JSON quoting and escaping keep a string distinct from the surrounding delimiters.
            scalar => self.bytes(scalar.to_string().as_bytes()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_fingerprint_is_stable() {
        // Changing this value would update or recreate every object of every cluster.
        assert_eq!(fingerprint(&json!({"a": 1, "b": [true, null, "x"]})), "8f80bda78b8c4e28");
        let values = [
            json!({}),
            json!([]),
            json!(null),
            json!("null"),
            json!({"a": "b:c"}),
            json!({"a": {"b": "c"}}),
            json!([[1], 2]),
            json!([1, [2]]),
        ];
        let hashes: std::collections::BTreeSet<_> = values.iter().map(fingerprint).collect();
        assert_eq!(hashes.len(), values.len());
    }
}
