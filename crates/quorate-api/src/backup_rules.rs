//! The CEL rules and the messages for compressed and encrypted backups.

use kube::core::Rule;

use super::rules::{list, rule};

pub(super) const ZSTD: &str = "zstd";
pub(super) const COMPRESSIONS: [&str; 2] = [ZSTD, "none"];
/// The maximum number of recipients.
pub(super) const RECIPIENTS: usize = 16;
/// The length of a post-quantum recipient.
pub(super) const RECIPIENT_LENGTH: usize = 1959;
pub(super) const POST_QUANTUM: &str = "age1pq1";

pub(super) const COMPRESSION: &str = "compression must be zstd or none";
pub(super) const NO_RECIPIENTS: &str = "list at least one age public key";
pub(super) const RECIPIENT_FORMAT: &str = "a recipient must be an age public key, as `age-keygen -y FILE` prints it; \
    create a key with `age-keygen -o FILE`, and never put the private key into a manifest";
pub(super) const MIXED: &str = "post-quantum keys (age1pq1) cannot be combined with other keys";
pub(super) const ONE_IDENTITY: &str = "set exactly one of secretName and files";

pub(super) fn compression() -> Rule {
    rule(format!("self in {}", list(&COMPRESSIONS)), COMPRESSION)
}

pub(super) fn some_recipients() -> Rule {
    rule("size(self.recipients) > 0", NO_RECIPIENTS)
}

/// The rule is on the parent of the list, so that the error does not repeat a private key. CEL cannot check the
/// checksum.
pub(super) fn recipient_format() -> Rule {
    let length = format!("size(key) == (key.startsWith('{POST_QUANTUM}') ? {RECIPIENT_LENGTH} : 62)");
    rule(
        format!("self.recipients.all(key, key.matches('^age1(pq1)?[02-9ac-hj-np-z]+$') && {length})"),
        RECIPIENT_FORMAT,
    )
}

pub(super) fn one_kind() -> Rule {
    let count = format!("size(self.recipients.filter(key, key.startsWith('{POST_QUANTUM}')))");
    rule(format!("{count} in [0, size(self.recipients)]"), MIXED)
}

pub(super) fn one_identity() -> Rule {
    rule("has(self.secretName) != (has(self.files) && size(self.files) > 0)", ONE_IDENTITY)
}

/// Limits the length of a recipient, which bounds the cost of the rules.
pub(super) fn bound_recipients(schema: &mut schemars::Schema) {
    schema.insert("items".into(), serde_json::json!({ "type": "string", "maxLength": RECIPIENT_LENGTH }));
}
