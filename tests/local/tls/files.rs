//! Damaged certificate files, and certificates that expired while `up` was not running.

use std::fs;

use jiff::Timestamp;
use quorate_pki::{Certificate, Request, SecretKey};
use quorate_plan::status::ClusterStatus;
use quorate_test::{
    SECONDS,
    up::{Up, processes_below},
};

use super::{DAY, authority, authority_files, read};

pub fn damaged_files_are_reissued_or_reported_without_a_restart(up: &Up) {
    let pids = processes_below(&up.dir());
    // A member's certificate is reissued automatically.
    let leaf = up.member_dir(&up.names()[0]).join("tls/client");
    for (name, text) in [("tls.crt", Some("garbage")), ("tls.key", None)] {
        let path = leaf.join(name);
        fs::remove_file(&path).unwrap();
        if let Some(text) = text {
            fs::write(&path, text).unwrap();
        }
        up.wait("a new certificate", SECONDS(30), |_| {
            let pair = (fs::read_to_string(leaf.join("tls.crt")), fs::read_to_string(leaf.join("tls.key")));
            matches!(pair, (Ok(crt), Ok(key)) if Certificate::read(&crt).is_ok_and(|cert| cert.fits(&SecretKey::new(key.as_str()))))
        });
    }
    // Only the administrator can restore a CA key.
    let key = authority_files(up, "client")[0].with_extension("key");
    let stored = read(&key);
    fs::remove_file(&key).unwrap();
    let problem = |status: &ClusterStatus| {
        let found = status
            .conditions
            .iter()
            .find(|condition| condition.kind == "CertificatesReady")
            .cloned();
        found
            .filter(|condition| condition.status == "False")
            .map(|condition| condition.message)
    };
    up.wait("CertificatesReady to be False", SECONDS(30), |status| problem(status).is_some());
    let message = problem(&up.status()).unwrap();
    let (location, name) =
        (key.parent().unwrap().to_str().unwrap(), key.file_name().unwrap().to_str().unwrap());
    assert!(message.contains(location) && message.contains(name), "{message}");
    assert!(up.status().is("Available"));
    fs::write(&key, stored).unwrap();
    up.wait("recovery", SECONDS(30), |status| problem(status).is_none() && status.is("Ready"));
    assert_eq!(processes_below(&up.dir()), pids, "no member was restarted");
}

pub fn expired_certificates_are_renewed_before_members_start(up: &mut Up) {
    up.interrupt();
    for name in up.names() {
        for side in ["peer", "client"] {
            let dir = up.member_dir(&name).join("tls").join(side);
            let past = Timestamp::now() - DAY * 3;
            let request =
                Request { common_name: name.clone(), names: vec!["127.0.0.1".into(), "localhost".into()] };
            let old = authority(up, side).issue(&request, past, DAY).unwrap();
            for (file, text) in [("tls.crt", &*old.certificate), ("tls.key", old.key.reveal())] {
                fs::remove_file(dir.join(file)).unwrap();
                fs::write(dir.join(file), text).unwrap();
            }
        }
    }
    up.run();
    up.wait_ready(3);
}
