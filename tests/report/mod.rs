//! `quorate report` contains no secrets, and works on a broken cluster. `tests/e2e/report.rs` covers Kubernetes.

mod api_server;
mod local;
mod on_hosts;
mod secrets;

use std::{fs, path::Path};

use base64::{Engine, engine::general_purpose::STANDARD};

use self::secrets::{MARK, Secrets};

/// What remains of [`long_log`]: the complete lines in its last MiB.
const END_OF_LONG_LOG: &str = "[earlier lines omitted]\n[1023 lines redacted]\npanic: newest\n";

/// Returns a log of 3 MiB, in lines of 1 KiB.
fn long_log() -> String {
    ("x".repeat(1023) + "\n").repeat(3 * 1024) + "panic: newest\n"
}

/// Adds the private keys and passwords below a directory. Returns their number.
fn add_files(secrets: &mut Secrets, dir: &Path) -> usize {
    let mut count = 0;
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() {
            count += add_files(secrets, &path);
        } else if name.ends_with(".key") || ["password", "agents.pem"].contains(&name) {
            secrets.add(&fs::read_to_string(&path).unwrap());
            count += 1;
        }
    }
    count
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
