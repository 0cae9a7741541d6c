//! etcd's advisories: the `AtRisk` condition, and the versions on which `serverOnly` is turned on.

use super::builder::*;
use crate::{World, advisories::warning, auth::AuthStore, server_only::restrict, version::DEFAULT_VERSION};

/// Returns a cluster that wants `serverOnly` on etcd `version`. Each member is described by the version in its template,
/// the version that it reports (`-` for none), and the words `open` (it has `serverOnly`) and `behind` (an older image).
fn server_only_on(version: &str, members: [&str; 3]) -> World {
    cluster(3, 3).with(|world| {
        world.desired.version = version.parse().unwrap();
        world.desired.server_only = true;
        for (member, text) in world.members.iter_mut().zip(members) {
            let words: Vec<_> = text.split(' ').collect();
            member.version = words[0].parse().unwrap();
            member.report.as_mut().unwrap().version = words[1].into();
            member.report.take_if(|_| words[1] == "-");
            member.server_only = words.contains(&"open");
            if words.contains(&"behind") {
                outdated(member);
            }
        }
    })
}

#[test]
fn each_version_reports_its_advisories_and_the_fixed_release() {
    for (version, count, safe) in [
        ("3.5.27", 7, "3.5.37"),
        ("3.5.28", 6, "3.5.37"),
        ("3.5.30", 5, "3.5.37"),
        ("3.5.35", 3, "3.5.37"),
        ("3.5.36", 2, "3.5.37"),
        ("3.6.8", 6, "3.6.18"),
        ("3.6.9", 5, "3.6.18"),
        ("3.6.11", 4, "3.6.18"),
        ("3.6.17", 2, "3.6.18"),
        ("3.7.0", 4, "3.7.5"),
        ("3.7.4", 2, "3.7.5"),
    ] {
        let text = warning([version.parse().unwrap()], true).unwrap();
        assert!(text.matches("fixed in").count() == count && text.contains(&format!("to {safe} ")), "{text}");
        assert_eq!(warning([safe.parse().unwrap()], true), None);
    }
    assert_eq!(warning([DEFAULT_VERSION.parse().unwrap()], true), None);
}

#[test]
fn a_cluster_is_at_risk_on_an_affected_version() {
    let risk = |members, enabled| {
        let mut world = server_only_on("3.6.18", members);
        world.desired.server_only = false;
        world.auth = Some(AuthStore { enabled, ..AuthStore::default() }.into());
        world
            .status()
            .condition("AtRisk")
            .map(|condition| format!("{}: {}", condition.reason, condition.message))
    };
    let other_image = ["3.6.18 3.6.18", "3.6.18 3.6.4-custom", "3.6.18 -"];
    let text = risk(other_image, true).unwrap();
    for expected in ["VulnerableVersion: ", "etcd 3.6.4", "CVE-2026-33413", "fixed in 3.6.9"] {
        assert!(text.contains(expected), "{text}");
    }
    let text = risk(other_image, false).unwrap();
    assert!(text.starts_with("VulnerableVersion: ") && text.contains("upgrade to 3.6.18"), "{text}");
    assert!(text.contains("defragmentation") && text.contains("CVE-2026-73500"), "{text}");
    assert!(text.matches("fixed in").count() == 2 && !text.contains("bypassed"), "{text}");
    assert_eq!(risk(["3.6.4 3.6.18"; 3], true), None, "the reported version counts");
    assert!(risk(["3.6.4 -"; 3], true).is_some());
}

#[test]
fn no_member_is_newly_exposed() {
    let (safe, open, image) = ("3.6.18 3.6.18", "3.6.18 3.6.18 open", "3.6.18 3.6.18 open behind");
    for (case, version, members, expected) in [
        ("a fixed version", "3.6.9", ["3.6.9 3.6.9"; 3], "on"),
        ("the rolling update", "3.6.18", ["3.6.18 - open", safe, "3.6.18 -"], "on"),
        ("a new or migrated cluster", "3.6.8", ["3.6.8 3.6.8"; 3], "refused"),
        ("together with a downgrade", "3.6.4", [safe; 3], "refused"),
        ("an affected image", "3.6.18", ["3.6.18 3.6.4"; 3], "refused"),
        ("together with an unknown image", "3.6.18", ["3.6.18 3.6.18 behind"; 3], "off"),
        ("an unknown version", "3.6.18", [safe, safe, "3.6.18 -"], "off"),
        ("together with an upgrade", "3.6.18", [safe, safe, "3.6.4 3.6.4"], "off"),
        ("a downgrade", "3.6.4", [open; 3], "on, held"),
        ("a downgrade to a fixed version", "3.6.9", [open; 3], "on"),
        ("a new image turns out to be affected", "3.6.18", ["3.6.18 3.6.4 open", image, image], "refused"),
        ("its member is being closed", "3.6.18", ["3.6.18 -", image, image], "off"),
        ("its member is the last", "3.6.18", ["3.6.18 - open", "3.6.18 3.6.4", "3.6.18 3.6.4"], "refused"),
        ("already exposed", "3.5.16", ["3.5.16 3.5.16 open"; 3], "on"),
        ("already exposed by its image", "3.6.18", ["3.6.18 3.6.4 open"; 3], "on"),
        ("its upgrade", "3.6.18", [open, "3.6.4 3.6.4 open", "3.6.4 3.6.4 open"], "on"),
        ("its upgrade is reverted", "3.6.4", [open, "3.6.4 3.6.4 open", "3.6.4 3.6.4 open"], "on"),
    ] {
        let desired = server_only_on(version, members).with(restrict).desired;
        let found = match (desired.server_only, desired.not_applied().count(), desired.unfit().count()) {
            (true, 0, 0) => "on",
            (true, 1, 1) => "on, held",
            (false, 0, 0) => "off",
            (false, 1, 0) => "refused",
            _ => panic!("{case}: {desired:?}"),
        };
        assert_eq!(found, expected, "{case}");
        assert_eq!(
            desired.messages(crate::ProblemKind::Rejected).count(),
            usize::from(expected == "refused"),
            "{case}"
        );
    }
    assert_eq!(server_only_on("3.6.4", [open; 3]).with(restrict).decision_summary(), "settled");
    assert_eq!(
        server_only_on("3.6.4", ["3.6.4 3.6.4 open"; 3])
            .with(restrict)
            .decision_summary(),
        "settled"
    );
}
