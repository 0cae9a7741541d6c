//! The messages in these tests are those that 08effe3 wrote.

use std::time::Duration;

use super::*;
use crate::{
    Blocker, DriftCause, PeerDomain, PlatformKind, hosts::Host, tests::builder::*, transport::AuthorityId,
};

#[test]
fn the_messages_of_08effe3_are_understood() {
    let refused = "the restore is refused: invalid at: not a time";
    let cases = [
        ("fetching (40 %): s3://bucket/demo", Some(Blocker::Restoring)),
        ("replaying: s3://bucket/demo", Some(Blocker::Restoring)),
        (refused, Some(Blocker::RestoreRefused(refused.into()))),
        (
            "its Pod cannot be created: cannot create Pod demo-x: the restore is refused: invalid at: not a time",
            Some(Blocker::RestoreRefused(refused.into())),
        ),
        ("cannot restore the backup: timed out; retrying", None),
        ("its PVC demo-x no longer exists", Some(Blocker::Volume)),
        ("its volume is on a node that no longer exists", Some(Blocker::Volume)),
        ("its Pod is being created", None),
    ];
    for (message, expected) in cases {
        assert_eq!(blocker(message), expected, "{message}");
    }
    assert_eq!(drift("address: 10.0.0.1 → 10.0.0.9").cause, DriftCause::Address("10.0.0.1".into()));
    assert_ne!(drift("image: a → c").cause, drift("image: b → c").cause);
}

#[test]
fn the_released_lists_of_problems_survive_a_conversion() {
    let list = |messages: &[&str]| Vec::from_iter(messages.iter().map(ToString::to_string));
    let released = unnamed::Desired {
        not_applied: list(&["no such flag", "busy", "a CA"]),
        warnings: list(&["one zone"]),
        unfit: list(&["no such flag"]),
        rejected: list(&["a CA"]),
        ..(&cluster(3, 3).desired).into()
    };

    let current = crate::Desired::from(&released);
    assert_eq!(current.problems.len(), 4);
    assert_eq!(Vec::from_iter(current.unfit()), ["no such flag"]);
    assert_eq!(unnamed::Desired::from(&current), released);
    assert_eq!(Desired::from(&current).not_applied, released.not_applied);
}

#[test]
fn a_released_world_carries_the_facts_in_its_old_fields() {
    let (ca, window) = (AuthorityId("own".into()), Duration::from_secs(600));
    let world =
        cluster(3, 3).change(1, |member| (member.server_only, member.supervisor_responded) = (true, true));
    let world = world.with(|world| {
        (world.desired.server_only, world.desired.rotation_window) = (true, Some(window));
        world.user_cas.insert(ca.clone());
    });
    let mut released = World::from(&world);
    assert_eq!(released.desired.options.extra_args["client-cert-auth"], "false");

    let current = crate::World::from(&released);
    assert!(current.desired.server_only && current.desired.options == world.desired.options);
    assert!(current.is_imported_ca(&ca) && current.rotation_window() == window);
    let facts = |member: &crate::Member| (member.server_only, member.supervisor_responded);
    assert!(
        current
            .members
            .iter()
            .map(facts)
            .eq([(true, true), (false, false), (false, false)])
    );
    assert_eq!(crate::decide(&current, ago(0)), crate::decide(&world, ago(0)));

    assert_eq!(current.platform, PlatformKind::Local);
    released.hosts.push(Host::default());
    assert_eq!(crate::World::from(&released).platform, PlatformKind::Hosts);
    released.domain = Some(PeerDomain("demo-peers".into()));
    assert_eq!(crate::World::from(&released).platform, PlatformKind::Kubernetes);
}
