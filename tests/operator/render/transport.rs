//! Tests of the Pods of members that use TLS.

use quorate_api::EtcdMember;
use quorate_kubernetes::render;
use quorate_member::guard::{self, protocol::Assignment};
use quorate_plan::{
    Sides,
    transport::{CaId, Channel, Listen},
};
use serde_json::{Value, json};

use super::{cluster, member, named, render_context};

#[test]
fn a_pod_under_tls_has_its_certificates_and_the_ports_of_its_schemes() {
    let spec = "{size: 3, podTemplate: {spec: {volumes: [{name: quorate-tls, emptyDir: {}}], containers: [{name: etcd, \
                volumeMounts: [{name: x, mountPath: /etc/quorate}]}]}}}";
    let with = |listen| {
        let mut one = member(spec);
        let trust = std::collections::BTreeSet::from([CaId("1a2b".into())]);
        one.spec.transport =
            Sides { peer: Channel { listen, trust: trust.clone() }, client: Channel { listen, trust } };
        one
    };
    let (plain, secure) = (member(spec), with(Listen::Tls));
    assert_ne!(render::pod_fingerprint(&plain), render::pod_fingerprint(&secure));
    let pod =
        |one: &EtcdMember| serde_json::to_value(render::pod(one, false, &render_context()).unwrap()).unwrap();
    let ports = |pod: &Value| -> Vec<u64> {
        let ports = pod["spec"]["containers"][0]["ports"].as_array().unwrap();
        ports.iter().map(|port| port["containerPort"].as_u64().unwrap()).collect()
    };
    assert_eq!(ports(&pod(&plain)), [2379, 2380, 2381, 2382]);
    assert_eq!(ports(&pod(&with(Listen::Both))), [2379, 2384, 2380, 2383, 2381, 2382]);
    let pod = pod(&secure);
    assert_eq!(ports(&pod), [2384, 2383, 2381, 2382]);
    let source = json!({"secretName": "demo-x4k2p-tls", "defaultMode": 0o440});
    assert_eq!(named(&pod["spec"]["volumes"], "quorate-tls")["secret"], source);
    let mount = named(&pod["spec"]["containers"][0]["volumeMounts"], "quorate-tls");
    assert_eq!((&mount["mountPath"], &mount["readOnly"]), (&json!("/etc/quorate"), &json!(true)));
    let variables = &pod["spec"]["containers"][0]["env"];
    let assignment: Assignment =
        serde_json::from_str(named(variables, "QUORATE_MEMBER")["value"].as_str().unwrap()).unwrap();
    assert_eq!(assignment.peer_url, "https://demo-x4k2p.demo-peers.tests.svc.cluster.local:2383");
    assert_eq!(assignment.client_url, "https://demo-x4k2p.demo-peers.tests.svc.cluster.local:2384");
    assert_eq!(assignment.transport, secure.spec.transport);
    let flags = guard::flags(
        &assignment,
        None,
        &guard::addresses(&assignment, None),
        "/d".as_ref(),
        "/c".as_ref(),
        true,
        false,
    );
    for flag in [
        "--listen-peer-urls=https://0.0.0.0:2383",
        "--listen-client-urls=https://0.0.0.0:2384",
        "--listen-metrics-urls=http://0.0.0.0:2381",
        "--initial-advertise-peer-urls=https://demo-x4k2p.demo-peers.tests.svc.cluster.local:2383",
        "--peer-cert-file=/c/peer.crt",
        "--peer-trusted-ca-file=/c/peer-ca.crt",
        "--cert-file=/c/server.crt",
        "--trusted-ca-file=/c/client-ca.crt",
        "--client-cert-auth=true",
    ] {
        assert!(flags.iter().any(|item| item == flag), "{flag}: {flags:#?}");
    }
}

#[test]
fn a_tls_member_listens_on_the_default_endpoint_of_etcdctl() {
    let command = |listen| {
        let mut one = member("{size: 3}");
        one.spec.transport.client = Channel { listen, trust: Default::default() };
        render::pod(&one, false, &render_context()).unwrap().spec.unwrap().containers[0]
            .command
            .clone()
            .unwrap()
    };
    let guard = ["/quorate/quorate", "member", "run"];
    assert_eq!(command(Listen::Plain), guard);
    assert_eq!(command(Listen::Both), guard);
    let under_tls = command(Listen::Tls);
    assert_eq!(under_tls[..3], guard);
    assert_eq!(under_tls[3..], ["--client-listen=https://0.0.0.0:2384,https://127.0.0.1:2379"]);
}

#[test]
fn the_guard_binary_comes_first_in_the_path_of_a_tls_member() {
    let usual = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
    let elsewhere =
        "{size: 3, podTemplate: {spec: {containers: [{name: etcd, command: [/opt/etcd/bin/etcd]}]}}}";
    for (spec, listen, expected) in [
        ("{size: 3}", Listen::Both, None),
        ("{size: 3}", Listen::Tls, Some(format!("/quorate:{usual}"))),
        (elsewhere, Listen::Tls, Some(format!("/quorate:/opt/etcd/bin:{usual}"))),
        ("{size: 3, etcd: {extraEnv: {PATH: /mine}}}", Listen::Tls, Some("/mine".to_owned())),
    ] {
        let mut one = member(spec);
        one.spec.transport.client = Channel { listen, trust: Default::default() };
        let pod = render::pod(&one, false, &render_context()).unwrap();
        let env = pod.spec.unwrap().containers.remove(0).env.unwrap();
        let found: Vec<_> = env.into_iter().filter(|variable| variable.name == "PATH").collect();
        assert!(found.len() <= 1, "{found:?}");
        assert_eq!(found.into_iter().next().and_then(|variable| variable.value), expected, "{spec}");
    }
}

#[test]
fn etcdctl_needs_no_flags_in_a_member_container() {
    let with = |spec: &str, listen| {
        let mut one = member(spec);
        let trust = std::collections::BTreeSet::from([CaId("1a2b".into())]);
        one.spec.transport.client = Channel { listen, trust };
        let pod = render::pod(&one, false, &render_context()).unwrap();
        let env = pod.spec.unwrap().containers[0].env.clone().unwrap();
        let reported = env.into_iter().filter(|variable| variable.name.starts_with("ETCDCTL_"));
        reported
            .map(|variable| format!("{}={}", variable.name, variable.value.unwrap_or_default()))
            .collect::<Vec<_>>()
    };
    for listen in [Listen::Plain, Listen::Both] {
        assert!(with("{size: 3}", listen).is_empty(), "etcdctl's defaults reach a plaintext listener");
    }
    let files = [
        "ETCDCTL_CACERT=/etc/quorate/client-ca.crt",
        "ETCDCTL_CERT=/etc/quorate/server.crt",
        "ETCDCTL_KEY=/etc/quorate/server.key",
    ];
    assert_eq!(with("{size: 3}", Listen::Tls), files);
    // The variables are a convenience, so the spec can set others.
    let other = "ETCDCTL_ENDPOINTS=https://demo:2384";
    for spec in [
        "{size: 3, etcd: {extraEnv: {ETCDCTL_ENDPOINTS: 'https://demo:2384'}}}",
        "{size: 3, podTemplate: {spec: {containers: [{name: etcd, env: [{name: ETCDCTL_ENDPOINTS, value: 'https://demo:2384'}]}]}}}",
    ] {
        let created = with(spec, Listen::Tls);
        assert_eq!(created.len(), 4, "{created:?}");
        assert!(
            created.iter().any(|one| one == other)
                && files.iter().all(|file| created.iter().any(|item| item == file)),
            "{created:?}"
        );
        assert!(render::not_applied(&cluster(spec).spec).is_empty());
    }
}
