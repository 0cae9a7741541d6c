//! The replacement of a lost CA, which begins only on request.

use super::{builder::*, trust::*};
use crate::World;

/// Returns a cluster whose client CA is gone. Its certificates were issued 900 s ago.
fn missing() -> World {
    cluster(3, 3).secured().with(|world| {
        world.certificates.client.authorities.clear();
        world.certificates.client.issuer = None;
    })
}

fn without_key() -> World {
    cluster(3, 3).secured().with(|world| {
        let certificates = &mut world.certificates.client;
        (certificates.issuer, certificates.problem) = (None, Some("1a2b.key is missing".into()));
        certificates.is_damaged = true;
    })
}

/// Requests a rotation that the peer CA has answered already.
fn requested(world: World, seconds: i64) -> World {
    world.with(|world| {
        world.desired.rotate = Some(ago(seconds));
        world.certificates.peer.authorities[0].since = ago(0);
    })
}

#[test]
fn a_lost_ca_is_replaced_only_on_proof_and_on_request() {
    for world in [missing(), without_key()] {
        let condition = world.condition("CertificatesReady");
        assert!(condition.reason == "AuthorityLost" && condition.message.contains("rotate-certificates"));
    }

    let unread = without_key().with(|world| world.certificates.client.is_damaged = false);
    let without_leaf = missing().with(|world| drop(world.certificates.client.leaf_certificates.pop()));
    let begun = without_key().with(|world| world.certificates.client.authorities.push(authority("9f3c", 5)));
    check([
        ("no request", missing(), "settled"),
        ("the CA is gone", requested(missing(), 10), "AddAuthority"),
        ("its key is gone", requested(without_key(), 10), "AddAuthority"),
        ("the lost CA had answered the request", requested(missing(), 2000), "settled"),
        ("the CA could not be read", requested(unread, 10), "settled"),
        ("a member could not restart", requested(without_leaf, 10), "settled"),
        ("a new CA did not help", requested(begun, 10), "settled"),
    ]);
}

#[test]
fn the_members_trust_both_cas_before_the_new_one_issues() {
    let world = cluster(3, 3).secured().with(|world| {
        world.certificates.client.issuer = None;
        world.certificates.client.authorities.push(authority("9f3c", 100));
    });
    let next = world.clone().drained(2).template().transport.client;
    assert_eq!((next.listen, &next.trust), (crate::transport::Listen::Tls, &[id("1a2b"), id("9f3c")].into()));

    let trusting = world.with(|world| {
        world
            .members
            .iter_mut()
            .for_each(|member| member.transport.client = next.clone())
    });
    assert_eq!(trusting.decision_summary(), "UseAuthority");
}
