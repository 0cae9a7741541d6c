//! Checks that private keys do not leak.

use k8s_openapi::{ByteString, api::core::v1::Secret};

use crate::kubectl::Namespace;

/// Asserts that no private key of the namespace appears in its objects, the metadata of its Secrets, the logs
/// of its Pods, or the logs of the operator in the namespace `operator`.
pub fn assert_no_key_is_exposed(namespace: &Namespace, operator: &str) {
    let secrets = namespace.must(&["get", "secrets", "--output=json"], "");
    let secrets: serde_json::Value = serde_json::from_str(&secrets).unwrap();
    let secrets: Vec<Secret> = serde_json::from_value(secrets["items"].clone()).unwrap();
    let metadata: Vec<_> = secrets.iter().map(|secret| secret.metadata.clone()).collect();

    let entries = secrets.into_iter().flat_map(|secret| secret.data.unwrap_or_default());
    let keys = entries.filter(|(name, _)| name.ends_with(".key"));
    let lines: Vec<_> = keys.filter_map(|(_, pem)| first_line_after_header(pem.0)).collect();
    assert!(lines.len() > 3 && lines.iter().all(|line| line.len() > 40), "{}", lines.len());
    let canaries: Vec<_> = lines.iter().flat_map(|line| encoded(line)).chain(lines.clone()).collect();

    let output = |args: &[&str]| namespace.run(args, "").out;
    let objects =
        "pods,events,etcd,etcdmembers,services,configmaps,persistentvolumeclaims,poddisruptionbudgets";
    let mut texts =
        vec![output(&["get", objects, "--output=json"]), serde_json::to_string(&metadata).unwrap()];

    // Any of the operator's Pods may have been the leader.
    for (name, selector) in [(operator, "app.kubernetes.io/name=quorate"), (namespace.name(), "")] {
        let pods = output(&["get", "pods", "--output=name", "--namespace", name, "--selector", selector]);
        let logs = pods
            .lines()
            .map(|pod| output(&["logs", pod, "--namespace", name, "--all-containers", "--tail=-1"]));
        texts.push(logs.collect());
    }

    for text in texts {
        assert!(!text.is_empty() && !text.contains("PRIVATE KEY"));
        assert!(!canaries.iter().any(|canary| text.contains(canary)), "a private key leaked");
    }
}

fn first_line_after_header(pem: Vec<u8>) -> Option<String> {
    String::from_utf8(pem).unwrap().lines().nth(1).map(str::to_owned)
}

/// Returns the three base64 encodings that `text` can have inside a longer value, such as a Secret in a
/// request body. The encoding depends on the alignment. Characters that depend on adjacent bytes are trimmed.
fn encoded(text: &str) -> impl Iterator<Item = String> {
    (0..3).map(move |before| {
        let bytes = [&[0; 2][..before], text.as_bytes()].concat();
        let complete = bytes.len() * 8 / 6;
        let encoded = serde_json::to_value(ByteString(bytes)).unwrap();
        encoded.as_str().unwrap()[(before * 8).div_ceil(6)..complete].to_owned()
    })
}
