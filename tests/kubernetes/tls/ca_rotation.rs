//! The rotation of managed CAs.

use std::{
    cell::{Cell, RefCell},
    time::{Duration, Instant},
};

use jiff::Timestamp;
use quorate_plan::status::ClusterStatus;
use quorate_test::{
    keys::assert_no_key_is_exposed,
    kubernetes::namespace::{TestNamespace, secret},
    tag,
};

use super::{MANAGED_WITH_PLAINTEXT, der, presented_certificate};
use crate::load_report::planned;

/// Allows for two rolling restarts, plus two minutes before and after the new CA starts issuing certificates.
const ROTATED: Duration = Duration::from_secs(900);

/// A member's etcd process: the Pod UID, the first certificate that it presented, and when its Secret was
/// first seen with a different certificate.
type Process = Option<(String, Vec<u8>, Option<Instant>)>;

/// Returns the time since the certificate was reissued, once the same process presents the new one. etcd
/// reads its certificate for each connection, so the delay is the time that the kubelet takes to update the
/// volume.
fn reload_delay(namespace: &TestNamespace, member: &str, known: &mut Process) -> Option<Duration> {
    let pod = namespace.pod_uid(member)?;
    let shows = presented_certificate(namespace, member)?;
    if known.as_ref().is_none_or(|(of, ..)| *of != pod) {
        *known = Some((pod, shows.clone(), None));
    }
    let (_, first, created) = known.as_mut()?;
    let stored = der(&secret(namespace, &format!("{member}-tls"))?["server.crt"]);
    if created.is_none() && stored != *first {
        *created = Some(Instant::now());
    }
    (shows != *first).then(|| created.map(|created| created.elapsed()).unwrap_or_default())
}

#[tag(soak, write_load)]
#[test]
fn cas_are_rotated_under_load() {
    let namespace = TestNamespace::new("quorate-tls-rotation");
    namespace.apply("demo", MANAGED_WITH_PLAINTEXT);
    namespace.wait_ready("demo", 3);
    let names = namespace.names();
    let signs = |status: &ClusterStatus| {
        let sides = status.certificates.clone().unwrap_or_default();
        [sides.peer, sides.client]
            .map(|side| side.unwrap_or_default())
            .map(|side| (side.authority, side.step))
    };
    let before = signs(&namespace.status("demo"));
    // The rotation pauses twice for two minutes, so that clients can fetch the new CA and certificates.
    let load = namespace.load(20);
    let now = format!("quorate.dev/rotateCertificates={}", Timestamp::now());
    namespace.kubectl.must(&["annotate", "etcd", "demo", &now], "");
    let (swapped, process, requested) = (Cell::new(None), RefCell::default(), Cell::new(Instant::now()));
    let elapsed = namespace.wait_up_to("demo", "CA rotation", ROTATED, |status| {
        if swapped.get().is_none() && requested.get().elapsed() > Duration::from_secs(1) {
            requested.set(Instant::now());
            swapped.set(reload_delay(&namespace, &names[0], &mut process.borrow_mut()));
        }
        let now = signs(status);
        let done = |(now, old): (&(Option<String>, _), &(Option<String>, _))| now.0 != old.0;
        now.iter().zip(&before).all(done)
            && now.iter().all(|(_, step)| step.is_none())
            && status.updated_members == 3
            && status.is("Ready")
            && status.is("CertificatesReady")
    });
    println!("CA rotation: {:.1} s", elapsed.as_secs_f64());
    let swapped: Duration = swapped.get().expect("a running member must present its renewed certificate");
    println!("a member presented its renewed certificate after {:.1} s", swapped.as_secs_f64());
    planned("CA rotation", &load.finish());
    assert_eq!(namespace.names(), names, "no member may be replaced");
    for side in ["peer", "client"] {
        let stored = secret(&namespace, &format!("demo-{side}-ca")).unwrap();
        let certificates: Vec<_> = stored.iter().filter(|(name, _)| name.ends_with(".crt")).collect();
        let [(_, authority)] = certificates.as_slice() else {
            panic!("{:?}", stored.keys())
        };
        for member in &names {
            let trusted = &secret(&namespace, &format!("{member}-tls")).unwrap()[&format!("{side}-ca.crt")];
            assert_eq!(trusted, *authority, "{member} must trust only the new {side} CA");
        }
    }
    assert_no_key_is_exposed(&namespace.kubectl, "quorate-system");
}
