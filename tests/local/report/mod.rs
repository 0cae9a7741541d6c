//! `quorate report` contains no secrets, and works on a broken cluster. `tests/kubernetes/report.rs` covers Kubernetes.

mod api_server;
mod local;

use base64::{Engine, engine::general_purpose::STANDARD};
use quorate_test::report::{MARK, Secrets};

/// What remains of [`long_log`]: the complete lines in its last MiB.
const END_OF_LONG_LOG: &str = "[earlier lines omitted]\n[1023 lines redacted]\npanic: newest\n";

/// Returns a log of 3 MiB, in lines of 1 KiB.
fn long_log() -> String {
    ("x".repeat(1023) + "\n").repeat(3 * 1024) + "panic: newest\n"
}

#[test]
fn the_search_finds_encoded_secrets() {
    let secrets = Secrets::new();
    for before in ["", "a", "ab"] {
        let text = format!("{before}{MARK}-value");
        let hex: String = text.bytes().map(|byte| format!("{byte:02X}")).collect();
        for form in [STANDARD.encode(&text), hex.to_lowercase(), hex, text] {
            assert!(secrets.find(&form).is_some(), "{form}");
        }
    }
    assert_eq!(secrets.find("planted"), None);
}
