//! An operator of an earlier release beside the current one, as during an upgrade and a rollback.

use std::path::Path;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Secret;
use quorate_pki::{Authority, Request};
use quorate_test::{
    SECONDS,
    kubernetes::pools::Pool,
    up::{quorate_path, release},
};
use serde_json::json;

use crate::long::{
    e2e_failures::node_pools::{is_rejected, postpone_retry},
    e2e_faults::{operator::Operator, scenario::Scenario, script::Script},
};

#[test]
fn an_operator_of_cfcb24f_and_the_current_one_take_over_from_each_other() {
    assert_operators_take_over(&release("cfcb24f"), "3.6.16");
}

#[test]
fn an_operator_of_dc998d0_and_the_current_one_take_over_from_each_other() {
    assert_operators_take_over(&release("dc998d0"), "3.6.18");
}

/// Each release begins to scale the cluster and is killed, and the other release finishes.
fn assert_operators_take_over(old: &Path, default_version: &str) {
    let scenario = Scenario::new("quorate-mixed");
    let candidate = |binary: &Path, identity: &str| {
        let namespaces = [scenario.namespace.kubectl.name()];
        Operator::start_binary(binary, &scenario.proxy, &namespaces, Script::default(), Some(identity))
    };
    let mut leader = candidate(old, "old");
    scenario.settled(3, SECONDS(150));
    scenario.write();

    for (binary, identity, from, to) in [(&*quorate_path(), "new", 3, 5), (old, "old-again", 5, 3)] {
        let standby = candidate(binary, identity);
        scenario.namespace.scale(to);
        // Two surplus members are removed in quick succession, so a scale-in has to be interrupted at its drain.
        let drains = || scenario.namespace.members().iter().any(|member| member.spec.draining.is_some());
        scenario
            .until("scaling has begun", SECONDS(60), |observed| observed.members.len() != from || drains());
        assert!(standby.connection.writes().is_empty(), "{identity}: {:?}", standby.connection.writes());
        std::mem::replace(&mut leader, standby).kill();
        scenario.settled(to, SECONDS(150));
        assert!(!leader.connection.writes().is_empty(), "{identity} did not take over");
        let version = scenario.namespace.status("demo").version;
        assert_eq!(
            version.as_deref(),
            Some(default_version),
            "the cluster keeps the default of the old release"
        );
        scenario.write();
    }
    assert!(scenario.member_ids() <= 5, "etcd has had {} members", scenario.member_ids());
    scenario.assert_nothing_lost();
}

/// The edit passes its trial, so an operator that did not know of the rejection would give it to a member.
#[test]
fn an_edit_that_dc998d0_rejected_stays_rejected_until_it_is_reverted() {
    let scenario = Scenario::new("quorate-mixed-rejection");
    let namespace = &scenario.namespace;
    let start = |binary: &Path| {
        Operator::start_binary(binary, &scenario.proxy, &[namespace.kubectl.name()], Script::default(), None)
    };
    let missing = Pool::new(namespace, "missing");

    let old = start(&release("dc998d0"));
    scenario.settled(3, SECONDS(150));
    scenario.write();
    missing.select();
    namespace.wait("demo", "the edit is rejected", is_rejected);
    postpone_retry(namespace);
    namespace
        .wait("demo", "the member has returned", |status| missing.pods() == 0 && status.ready_members == 3);
    old.kill();
    let before = scenario.observe().pods;

    let _new = start(&quorate_path());
    namespace.scale(5);
    let scaled = scenario.until("five members serve", SECONDS(240), |observed| {
        observed.pods.len() == 5 && namespace.status("demo").ready_members == 5
    });
    assert!(is_rejected(&namespace.status("demo")));
    assert_eq!(missing.pods(), 0, "the new members have the known-good configuration");
    assert!(before.is_subset(&scaled.pods), "{before:?} became {:?}", scaled.pods);

    namespace.apply("demo", "size: 5");
    assert_eq!(scenario.settled(5, SECONDS(150)).pods, scaled.pods, "the revert restarts no member");
    scenario.assert_nothing_lost();
}

/// 08effe3 did not record which source of certificates is in use.
#[test]
fn a_cluster_of_08effe3_with_certificates_in_secrets_keeps_its_pods() {
    let spec = "size: 3\ntls: {peer: {mode: Secret, secretName: leaf}, \
                client: {mode: Secret, secretName: ca, plaintext: true}}";
    let scenario = Scenario::with_spec("quorate-mixed-tls", spec);
    let (home, now, year) = (&scenario.namespace, Timestamp::now(), SECONDS(365 * 24 * 3600));
    let ca = Authority::generate("ours", now, year).unwrap();
    let peers = format!("demo-peers.{}.svc.cluster.local", home.kubectl.name());
    let names = vec![format!("*.{peers}"), peers, "127.0.0.1".into()];
    let leaf = ca.issue(&Request { common_name: "peer".into(), names }, now, year).unwrap();
    for (name, certificate, key) in
        [("leaf", &*leaf.certificate, &leaf.key), ("ca", ca.certificate(), ca.key())]
    {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name },
            "stringData": { "ca.crt": ca.certificate(), "tls.crt": certificate, "tls.key": key.reveal() },
        });
        home.kubectl.must(&["create", "--filename=-"], &secret.to_string());
    }
    let run = |binary: &Path, size: i64| {
        let namespaces = [home.kubectl.name()];
        let _operator = Operator::start_binary(binary, &scenario.proxy, &namespaces, Script::default(), None);
        home.scale(size);
        let observed = scenario.until("every member is up to date", SECONDS(150), |observed| {
            observed.ready(size)
                && observed.updated() == size
                && i64::try_from(observed.pods.len()) == Ok(size)
        });
        assert!(home.status("demo").is("CertificatesReady"));
        scenario.write();
        observed.pods
    };

    let created = run(&release("08effe3"), 3);
    let upgraded = run(&quorate_path(), 5);
    assert!(created.is_subset(&upgraded), "{created:?} became {upgraded:?}");
    home.wait_for(home.api::<Secret>().get("demo-tls-source")).unwrap();
    let rolled_back = run(&release("08effe3"), 3);
    assert!(rolled_back.is_subset(&upgraded), "{upgraded:?} became {rolled_back:?}");
    scenario.assert_nothing_lost();
}
