//! Further cases of [`crate::external_certificates`].

use jiff::Timestamp;
use quorate_pki::Request;
use quorate_test::{
    gateway::Gateway,
    kubernetes::namespace::{TestNamespace, addresses, secret},
    tag,
    users::app,
};
use serde_json::json;

use crate::{
    adoption::{etcdctl, until},
    backup::s3,
    external_certificates::{
        ROLLOUT_TIMEOUT, YEAR, apply_secret, authority, leaf, member_files, reported, usable,
    },
    tls::eventually,
};

/// With authentication enabled and no client certificate, etcd rejects most of the operator's requests and
/// returns the member list only to peers.
#[tag(gate)]
#[test]
fn authentication_with_external_peer_certificates_keeps_all_members_in_service() {
    let namespace = TestNamespace::new("quorate-tls-users");
    let authority = authority("ours");
    apply_secret(&namespace, "my-peer", authority.certificate(), &leaf(&namespace, &authority, "peer"));
    let spec = "size: 3\ntls:\n  peer: {mode: Secret, secretName: my-peer}\n  client: {mode: Disabled}";
    namespace.apply_spec("demo", spec);
    namespace.wait_ready("demo", 3);
    let etcdctl = |expected: &str| {
        let member = namespace.follower();
        let exec = ["exec", &member, "--container=etcd", "--", "etcdctl"];
        namespace
            .kubectl
            .must(&exec.into_iter().chain(expected.split(' ')).collect::<Vec<_>>(), "");
    };
    for expected in ["user add root:secret", "user grant-role root root", "auth enable"] {
        etcdctl(expected);
    }
    let lacks_role = || {
        let status = namespace.status("demo");
        let degraded = status
            .condition("Degraded")
            .is_some_and(|condition| condition.reason == "RoleMissing");
        degraded && status.ready == "3/3" && status.is("Available") && status.leader.is_some()
    };
    namespace.wait_up_to("demo", "the missing role is reported", ROLLOUT_TIMEOUT, |_| lacks_role());
    let member = namespace.follower();
    let before = namespace.pod_uid(&member);
    namespace.delete_pod(&member);
    eventually("a deleted Pod is still recreated", || {
        namespace.pod_uid(&member).is_some_and(|now| Some(now) != before)
            && namespace.pod_ready(&member)
            && lacks_role()
    });
    etcdctl("--user root:secret auth disable");
    namespace.wait_up_to("demo", "the cluster is healthy", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready") && !status.is("Degraded")
    });
}

#[tag(gate)]
#[test]
fn server_side_tls_with_certificates_in_secrets_is_never_open_during_a_restore() {
    let home = TestNamespace::new("quorate-tls-server-only");
    let authority = authority("ours");
    let operator = Request { common_name: "operator".into(), names: Vec::new() };
    let operator = authority.issue(&operator, Timestamp::now(), YEAR).unwrap();
    apply_secret(&home, "my-server", authority.certificate(), &leaf(&home, &authority, "client"));
    apply_secret(&home, "my-client", authority.certificate(), &operator);
    let apply = |manifest: &str| home.kubectl.must(&["apply", "--filename", "-"], manifest);
    apply(&app("app", "secret: {name: for-app}"));
    let spec = "size: 3\nauth: {mode: Enabled}\ntls:\n  \
         client: {mode: Secret, secretName: my-server, clientSecretName: my-client, serverOnly: true}";
    home.apply_spec("demo", spec);
    home.wait_up_to("demo", "the cluster is ready", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready") && status.is("AuthReady")
    });
    eventually("the user has credentials", || secret(&home, "for-app").is_some());
    let data = secret(&home, "for-app").unwrap();
    let service = format!("demo.{}.svc.cluster.local", home.kubectl.name());
    let gateway = Gateway::new(&data, &["ca.crt"], Some(service));
    let can_put = || {
        let leader = format!("{}:2384", home.address(&home.leader()));
        gateway.can_put(&leader, ("app", &data["password"]), "/app/a")
    };
    assert!(can_put());

    let buckets = tempfile::tempdir().unwrap();
    let (_cloud, settings) = s3(&home, buckets.path());
    apply(&settings);
    let backup = "backup: {store: {url: s3://backups/etcd, secretName: s3}, schedule: 0 0 29 2 *}";
    home.apply_spec("demo", &format!("{spec}\n{backup}"));
    assert!(home.quorate(&["backup", "demo"]).contains("verified  yes"));
    let members = home
        .endpoints_by("demo", |slice| addresses(slice).map(|address| format!("{address}:2384")).collect());
    let anonymous = gateway.keep_trying(move || members());
    let before = home.status("demo").cluster_id;
    home.quorate(&["restore", "demo", "--yes"]);
    home.wait_up_to("demo", "the restore", ROLLOUT_TIMEOUT, |status| {
        status.cluster_id != before && status.is("Ready")
    });
    assert!(can_put());
    anonymous.assert_refused();
}

/// The operator's etcd user is the common name of its certificate, and a backup has the users of its time.
#[tag(gate)]
#[test]
fn a_backup_is_restored_after_a_change_of_the_source() {
    let (home, authority) = (TestNamespace::new("quorate-tls-renamed"), authority("ours"));
    let operator = Request { common_name: "renamed".into(), names: Vec::new() };
    let operator = authority.issue(&operator, Timestamp::now(), YEAR).unwrap();
    apply_secret(&home, "my-server", authority.certificate(), &leaf(&home, &authority, "client"));
    apply_secret(&home, "my-client", authority.certificate(), &operator);
    home.apply_spec("demo", "size: 3\nauth: {mode: Enabled}");
    home.wait_ready("demo", 3);
    let buckets = tempfile::tempdir().unwrap();
    let (_cloud, settings) = s3(&home, buckets.path());
    home.kubectl.must(&["apply", "--filename=-"], &settings);
    let apply = |client: &str| {
        let store = "store: {url: s3://backups/etcd, secretName: s3}";
        let backup = format!("backup: {{{store}, schedule: 0 0 29 2 *, continuous: true}}");
        let tls = format!("tls: {{rotationWindow: 5s, client: {{{client}}}}}");
        home.apply_spec("demo", &format!("size: 3\nauth: {{mode: Enabled}}\n{backup}\n{tls}"));
    };
    let wait_recording = || {
        home.wait_up_to("demo", "the cluster is recorded", ROLLOUT_TIMEOUT, |status| {
            ["Ready", "AuthReady", "BackedUp", "Recording"]
                .iter()
                .all(|condition| status.is(condition))
        })
    };
    apply("mode: Managed");
    wait_recording();

    // The change does not begin while the managed CA is lost.
    let (ca, before) = (secret(&home, "demo-client-ca").unwrap(), secret(&home, "demo-client"));
    let patch_ca = |patch: serde_json::Value| {
        let command = ["patch", "secret", "demo-client-ca", "--type=merge", "--patch-file=/dev/stdin"];
        home.kubectl.must(&command, &patch.to_string());
    };
    patch_ca(json!({"data": null}));
    eventually("the loss is reported", || !usable(&home));
    apply("mode: Secret, secretName: my-server, clientSecretName: my-client");
    eventually("the change is refused", || reported(&home, "the previous CA is missing"));
    assert!(secret(&home, "demo-client") == before);
    patch_ca(json!({"stringData": ca}));

    home.wait_up_to("demo", "the managed CA is dropped", ROLLOUT_TIMEOUT, |_| {
        secret(&home, "demo-client-ca").is_none()
    });
    home.wait_up_to("demo", "no member trusts the managed CA", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready")
            && member_files(&home, "client-ca.crt")
                .iter()
                .all(|ca| ca == authority.certificate())
    });
    wait_recording();
    home.quorate(&["restore", "demo", "--yes"]);
    wait_recording();
    assert!(home.quorate(&["backup", "demo"]).contains("verified  yes"));
}

/// Only the operator can replace the lost member, and only a new certificate gives the operator the role for that.
#[tag(gate)]
#[test]
fn a_corrected_certificate_is_used_while_a_member_is_down() {
    let (home, authority) = (TestNamespace::new("quorate-tls-locked-out"), authority("ours"));
    let connect_as = |user: &str| {
        let request = Request { common_name: user.into(), names: Vec::new() };
        let issued = authority.issue(&request, Timestamp::now(), YEAR).unwrap();
        apply_secret(&home, "my-client", authority.certificate(), &issued);
    };
    connect_as("nobody");
    apply_secret(&home, "my-server", authority.certificate(), &leaf(&home, &authority, "client"));
    home.apply_spec(
        "demo",
        "size: 3\ntls: {client: {mode: Secret, secretName: my-server, clientSecretName: my-client}}",
    );
    home.wait_ready("demo", 3);
    let lost = home.follower();
    // The operator has already given its own user a role.
    for command in [
        "user add keeper:secret",
        "user grant-role keeper root",
        "auth enable",
        "--user keeper:secret user delete nobody",
    ] {
        etcdctl(&home, &Vec::from_iter(command.split(' ')));
    }
    let wait_degraded = |reason: &str| {
        home.wait_up_to("demo", reason, ROLLOUT_TIMEOUT, |status| {
            status.condition("Degraded").is_some_and(|condition| condition.reason == reason)
        })
    };
    wait_degraded("RoleMissing");
    home.delete_with_data(&lost);
    wait_degraded("MembersUnhealthy");
    let field = "--output=jsonpath={.status.roleMissing}";
    until(
        "the status still reports the role",
        || home.kubectl.must(&["get", "etcd", "demo", field], ""),
        |missing| missing == "true",
    );

    connect_as("keeper");
    home.wait_up_to("demo", "the lost member is replaced", ROLLOUT_TIMEOUT, |status| {
        status.is("Ready")
            && !status.is("Degraded")
            && status.members.iter().all(|member| member.name != lost)
    });
}
