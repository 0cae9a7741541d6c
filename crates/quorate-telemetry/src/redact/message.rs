//! Redacts free text: errors, log messages, and the messages of conditions and Events.

/// Replaces whatever is removed.
pub(super) const REDACTED: &str = "[redacted]";

/// Phrases that are followed by foreign text whose end cannot be found.
const LEAD_INS: &[&str] = &[
    // Quorate quotes log lines and key prefixes.
    "last log line: ",
    "preceding log lines: ",
    "largest prefixes: ",
    // The kubelet quotes commands and their output.
    "probe failed: ",
    "probe errored: ",
    "probe warning: ",
    "lifecycle hook ",
];
/// Precedes the name of a flag and the reason why its value is invalid. The reason can repeat the value unquoted.
const FLAG_ERROR: &str = "for flag -";
/// The beginnings of JSON, such as a shortened log line, and of PEM.
const FOREIGN: &[&str] = &["{\"", "{\\\"", "-----BEGIN"];
/// The quoted fields in Quorate's log that hold a name or another message.
const FIELDS: &[&str] = &[
    "backup",
    "cluster",
    "condition",
    "controller",
    "error",
    "host",
    "kind",
    "member",
    "name",
    "namespace",
    "pod",
    "pvc",
    "reason",
    "secret",
    "status",
    "step",
    "user",
];
/// The words after which Kubernetes and Go quote the name of an object, or a URL.
const NOUNS: &[&str] = &[
    "configmap",
    "container",
    "get",
    "group",
    "image",
    "namespace",
    "node",
    "persistentvolumeclaim",
    "pod",
    "pods",
    "post",
    "resource",
    "secret",
    "secrets",
    "storageclass.storage.k8s.io",
    "user",
    "volume",
];
/// The name of an etcd role that begins with this text ends with the fingerprint of a password.
const PASSWORD_ROLE: &str = ":password:";
/// The form of a UID. A member's UID is the bearer token of its guard.
const UID: &[u8] = b"xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";

/// Removes quoted text other than names, quoted log lines, key prefixes, credentials in URLs, password fingerprints
/// and UIDs. The result is one line without control characters.
pub fn message(text: &str) -> String {
    let text = without_quotations(text).replace(char::is_control, " ");
    let words: Vec<_> = text.split(' ').map(|word| without_uids(&without_credentials(word))).collect();
    words.join(" ")
}

fn without_quotations(mut rest: &str) -> String {
    let mut retained = String::new();
    while let Some(next) = rest.chars().next() {
        let may_begin_foreign_text =
            matches!(next, '{' | '-') || retained.is_empty() || retained.ends_with([' ', '(', '=']);
        if may_begin_foreign_text && let Some(lead_in) = lead_in(rest) {
            return retained + lead_in + REDACTED;
        }

        rest = rest.get(next.len_utf8()..).unwrap_or_default();
        if opens_quotation(&retained, next) {
            let (quoted, after) = unquote(rest, next);
            let remainder = redact_quotation(&retained, &quoted);
            retained += &format!("{next}{remainder}{next}");
            rest = after;
        } else {
            retained.push(next);
        }
    }

    retained
}

fn opens_quotation(before: &str, character: char) -> bool {
    match character {
        '"' => true,
        // After a letter, a single quote is an apostrophe.
        '\'' => !before.ends_with(|c: char| c.is_alphanumeric() || c == '`'),
        _ => false,
    }
}

/// Returns the words before the foreign text, if `text` begins with such text or with a phrase that introduces it.
fn lead_in(text: &str) -> Option<&str> {
    if text.starts_with(FLAG_ERROR) {
        return text.split_inclusive(": ").next();
    }
    if let Some(phrase) = LEAD_INS.iter().copied().find(|phrase| text.starts_with(phrase)) {
        return Some(phrase);
    }
    if FOREIGN.iter().any(|start| text.starts_with(start)) {
        return Some("");
    }

    None
}

/// Splits text at the first unescaped `quote`, or else at its end, and unescapes the first part.
fn unquote(text: &str, quote: char) -> (String, &str) {
    let mut quoted = String::new();
    let mut rest = text.chars();
    while let Some(next) = rest.next() {
        if next == quote {
            break;
        }

        if next != '\\' {
            quoted.push(next);
        } else if let Some(escaped) = rest.next() {
            quoted.push(if escaped == 'n' { ' ' } else { escaped });
        }
    }

    (quoted, rest.as_str())
}

/// Returns what remains of a quotation that follows the text `before`.
fn redact_quotation(before: &str, quoted: &str) -> String {
    let is_allowed_field = ends_with_word(before, FIELDS, '=');
    let is_object_name = ends_with_word(before, NOUNS, ' ') && !quoted.contains(' ');
    if is_allowed_field || is_object_name {
        without_quotations(quoted)
    } else {
        REDACTED.to_owned()
    }
}

/// Returns whether `text` ends with one of `words`, followed by `separator`.
fn ends_with_word(text: &str, words: &[&str], separator: char) -> bool {
    let last = text.strip_suffix(separator).and_then(|text| text.rsplit([' ', '{']).next());
    last.is_some_and(|last| words.iter().any(|word| word.eq_ignore_ascii_case(last)))
}

/// Removes a password fingerprint, and the user information, query and fragment of each URL in a word.
fn without_credentials(word: &str) -> String {
    if !word.contains(':') {
        return word.to_owned();
    }
    if let Some((before, _)) = word.split_once(PASSWORD_ROLE) {
        return format!("{}{PASSWORD_ROLE}{REDACTED}", without_credentials(before));
    }
    let Some((before, url)) = word.split_once("://") else {
        return word.to_owned();
    };

    // A password may contain any character, so the last `@` ends it. If a query begins before that, it is unknown
    // which of the two the rest belongs to.
    let (address, query) = match url.split_once(['?', '#']) {
        Some((_, query)) if query.contains('@') => return format!("{before}://{REDACTED}"),
        Some((address, _)) => (address, format!("?{REDACTED}")),
        None => (url, String::new()),
    };

    let address = match address.rsplit_once('@') {
        Some((_, host)) => format!("{REDACTED}@{host}"),
        None => address.to_owned(),
    };
    format!("{before}://{address}{query}")
}

fn without_uids(mut rest: &str) -> String {
    let mut retained = String::new();
    while let Some(at) = rest.as_bytes().windows(UID.len()).position(is_uid) {
        retained += rest.get(..at).unwrap_or_default();
        retained += REDACTED;
        rest = rest.get(at + UID.len()..).unwrap_or_default();
    }
    retained + rest
}

fn is_uid(bytes: &[u8]) -> bool {
    bytes.iter().zip(UID).all(|(byte, pattern)| match pattern {
        b'-' => *byte == b'-',
        _ => byte.is_ascii_hexdigit(),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_test_tag::tag;

    use super::*;

    #[test]
    fn foreign_text_is_removed() {
        for (text, expected) in [
            (
                r#"invalid value "a \" b" for flag -x: bad: a"#,
                r#"invalid value "[redacted]" for flag -x: [redacted]"#,
            ),
            (r#"cut off at "hunt"#, r#"cut off at "[redacted]""#),
            ("'hunter2' isn't a flag", "'[redacted]' isn't a flag"),
            ("a: etcd exited; last log line: hunter2; fix it", "a: etcd exited; last log line: [redacted]"),
            ("stopped; preceding log lines: a | b", "stopped; preceding log lines: [redacted]"),
            (r#"full (largest prefixes: "/a/" 1Gi). Raise"#, "full (largest prefixes: [redacted]"),
            (r#"it is corrupt ({"level":"fatal","key":"a…)"#, "it is corrupt ([redacted]"),
            ("Readiness probe failed: hunter2", "Readiness probe failed: [redacted]"),
            ("bad key -----BEGIN PRIVATE KEY-----\nMIG", "bad key [redacted]"),
            ("role quorate::password:0123abc exists", "role quorate::password:[redacted] exists"),
            ("üuid=0a1b2c3d-0000-4000-8000-00000000000f, not", "üuid=[redacted], not"),
            ("s3://id:a/b@c@bucket/path failed", "s3://[redacted]@bucket/path failed"),
            ("https://host/a?sig=hunter2 failed", "https://host/a?[redacted] failed"),
            ("https://host/a?to=a@b&sig=hunter2", "https://[redacted]"),
            ("https://me:hun#ter2@host", "https://[redacted]"),
            ("http://a:1,http://me:hunter2@b:2", "http://[redacted]@b:2"),
            (r#"Get "https://me:hunter2@host/a": EOF"#, r#"Get "https://[redacted]@host/a": EOF"#),
            (
                r#"failed key="a" error="bad \"b\"" step="Stop""#,
                r#"failed key="[redacted]" error="bad "[redacted]"" step="Stop""#,
            ),
            (
                r#"reason="last log line: a" step="Start""#,
                r#"reason="last log line: [redacted]" step="Start""#,
            ),
            (r#"error=last log line: a name="b""#, "error=last log line: [redacted]"),
        ] {
            assert_eq!(message(text), expected);
        }
    }

    #[test]
    fn names_and_addresses_remain() {
        for text in [
            r#"Failed to pull image "quay.io/coreos/etcd:v3.6.16": secret "demo-tls" not found"#,
            r#"cluster{namespace="prod" name="demo"}: added learner peer_url=https://demo-x.demo-peers:2380"#,
            "the members' data differs; check the member's log with `quorate status`",
            "a=http://10.0.0.1:2380,b=http://[::1]:2380",
        ] {
            assert_eq!(message(text), text);
        }
    }

    proptest! {
        #[tag(seeded)]
        #[test]
        fn a_quoted_value_never_remains(before in "[a-z \"\\\\='{:/@ü]{0,20}", after in "\\PC{0,20}") {
            let value = format!("{before}hunter2{after}");
            let error = format!("invalid value {value:?}");
            for text in [format!("failed error={error:?}"), error] {
                prop_assert!(!message(&text).contains("hunter2"), "{text}");
            }
        }
    }
}
