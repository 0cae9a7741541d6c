//! Certificate renewal and CA rotation.

use std::sync::Arc;

use jiff::Timestamp;
use quorate_pki::Certificate;
use quorate_plan::{Decision, MemberName, Policy, World, version::Minor};
use quorate_standalone::supervisor::{cluster_dir::ClusterDir, requests};
use quorate_test::{
    SECONDS,
    in_process::{AfterStep, drive, fast_policy, runtime},
    load::{Load, RATE, connect_with},
    up::{Up, processes_below},
};

use super::{SECURED, all_authorities, authority, prepare, read, rotated, serves, under_load};

/// Returns a policy with certificates that are valid for 30 s, and are therefore renewed after 20 s.
fn short_lived() -> Policy {
    Policy { certificate_lifetime: SECONDS(30), ..fast_policy() }
}

async fn reconcile_until(up: &Up, done: impl FnMut(&World, &Decision) -> bool) -> World {
    drive(up, short_lived(), SECONDS(120), |_, _, _| AfterStep::Continue, done).await
}

fn settled(_: &World, decision: &Decision) -> bool {
    matches!(decision, Decision::Settled)
}

quorate_test::test_versions!(
    certificates_are_renewed_without_a_restart:
    #[tag(soak)] V3_5, #[tag(gate)] V3_6, #[tag(soak)] V3_7
);

fn certificates_are_renewed_without_a_restart(minor: Minor) {
    let up = prepare(minor, SECURED);
    let runtime = runtime();
    let world = runtime.block_on(reconcile_until(&up, settled));
    let pids = processes_below(&up.dir());

    let tls = up.dir().join("tls");
    let names: Vec<_> = world.members.iter().map(|member| member.name.clone()).collect();
    let expiries = || {
        let of_member = |name: &MemberName| {
            ["peer", "client"].map(|side| up.member_dir(&name.0).join("tls").join(side).join("tls.crt"))
        };
        let paths = names.iter().flat_map(of_member).chain([tls.join("client.crt")]);
        paths
            .map(|path| Certificate::read(&read(path)).unwrap().until)
            .collect::<Vec<_>>()
    };
    let first = expiries();

    let urls: Vec<_> = world.members.iter().map(|member| member.client_url.clone()).collect();
    let load = Load::secured(Arc::new(move || urls.clone()), tls.clone(), RATE);
    // Run until all of the original certificates have expired.
    let end = *first.iter().max().unwrap() + SECONDS(1);
    runtime.block_on(reconcile_until(&up, |_, _| Timestamp::now() > end));
    let outcome = load.finish();
    println!("{minor}: certificates renewed; {outcome}");

    assert!(expiries().iter().zip(&first).all(|(now, first)| now > first), "all certificates were renewed");
    assert_eq!(processes_below(&up.dir()), pids, "no process was restarted");
    assert_eq!((outcome.lost, outcome.rejected), (0, 0), "{outcome}");

    // Peer connections outlive their certificates. A restart forces new handshakes in both directions.
    let restarted = &names[0];
    requests::write_request(&ClusterDir::new(up.dir()).member(restarted).restart_request(), Timestamp::now())
        .unwrap();
    let old = up.member_pid(&restarted.0);
    let world = runtime.block_on(reconcile_until(&up, |world, decision| {
        settled(world, decision)
            && up.member_pid(&restarted.0) != old
            && world.members.iter().all(|member| member.report.is_some())
    }));

    let url = &world
        .members
        .iter()
        .find(|member| member.name == *restarted)
        .unwrap()
        .client_url;
    let served = runtime.block_on(async { serves(connect_with(url, &tls).await).await });
    assert!(served, "the restarted member serves linearizable reads");
}

/// Rotates the peer and client CAs under load.
pub fn rotate_cas(up: &Up, description: &str) {
    let before = all_authorities(up);
    under_load(up, description, rotated(up, &before), |up| {
        up.succeed(&["rotate-certificates", "--wait", "--timeout", "5m"]);
        assert!(rotated(up, &before)(&up.status()), "the command returned too early");
    });

    for member in up.names() {
        for side in ["peer", "client"] {
            let new = authority(up, side);
            let dir = up.member_dir(&member).join("tls");
            let leaf = Certificate::read(&read(dir.join(side).join("tls.crt"))).unwrap();
            assert!(leaf.is_signed_by(new.facts()), "{member} {side}");
            let trusted = read(dir.join(format!("{side}-ca.crt")));
            assert_eq!(trusted, new.certificate(), "{member} trusts only the new {side} CA");
        }
    }
}
