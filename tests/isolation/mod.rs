//! The isolation table in local mode and on hosts. `tests/e2e/isolation.rs` has the rows for Kubernetes.

mod hosts;
mod local;

use std::process::Command;

/// The settings of an object store that is down. With access keys, the client asks no metadata service for any.
const STORE_DOWN: [(&str, &str); 5] = [
    ("AWS_ENDPOINT", "http://127.0.0.1:1"),
    ("AWS_ALLOW_HTTP", "true"),
    ("AWS_REGION", "us-east-1"),
    ("AWS_ACCESS_KEY_ID", "test"),
    ("AWS_SECRET_ACCESS_KEY", "test"),
];

/// Returns the metrics that are served at an address.
fn scrape(address: &str) -> Option<String> {
    let url = format!("http://{address}/metrics");
    let output = Command::new("curl").args(["-sf", "--noproxy", "*", "-m", "5", &url]).output().unwrap();
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}
