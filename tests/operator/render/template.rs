//! Tests of what a podTemplate can change and what the operator reserves.

use quorate_kubernetes::{
    error::{RenderError, Template},
    labels, render,
};
use serde_json::{Value, json};

use super::{cluster, member, named, pod, render_context, with_template};

#[test]
fn a_mistyped_quantity_or_container_is_named() {
    let template = |name: &str, memory: &str| json!({"spec": {"containers": [{"name": name, "resources": {"limits": {"memory": memory}}}]}});
    let error = render::check(&template("etcd", "1GB")).unwrap_err();
    assert!(error.starts_with(r#"spec.containers[0].resources.limits.memory: "1GB" is not"#), "{error}");
    for (name, warns) in [("ectd", true), ("etcd", false)] {
        let template = template(name, "8Gi");
        assert_eq!(render::check(&template), Ok(()));
        let spec = serde_json::from_value(json!({"size": 3, "podTemplate": template})).unwrap();
        assert_eq!(
            render::warnings(&spec)
                .concat()
                .contains(&format!("container {name} without an image")),
            warns
        );
    }
}

#[test]
fn a_template_adds_and_overrides_fields() {
    let rendered = with_template(&json!({
        "metadata": {"labels": {"team": "a"}, "annotations": {"scrape": "yes"}},
        "spec": {
            "serviceAccountName": "etcd",
            "priorityClassName": "high",
            "terminationGracePeriodSeconds": 60,
            "nodeSelector": {"disk": "fast"},
            "tolerations": [{"key": "etcd", "operator": "Exists"}],
            "affinity": null,
            "topologySpreadConstraints": [{"topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule"}],
            "securityContext": {"runAsUser": null, "fsGroup": 1},
            "readinessGates": [{"conditionType": "example.org/balanced"}],
            "imagePullSecrets": [{"name": "pull"}],
            "hostAliases": [{"ip": "10.0.0.1", "hostnames": ["a"]}],
            "volumes": [{"name": "certificates", "secret": {"secretName": "etcd"}}],
            "initContainers": [
                {"name": "guard", "resources": {"limits": {"memory": "32Mi"}}},
                {"name": "tune", "image": "busybox"},
            ],
            "containers": [
                {"name": "backup", "image": "backup"},
                {
                    "name": "etcd",
                    "resources": {"requests": {"cpu": "2"}, "limits": {"memory": "8Gi"}},
                    "env": [{"name": "GOGC", "value": "50"}],
                    "ports": [{"containerPort": 2379, "hostPort": 32379}],
                    "volumeMounts": [{"name": "certificates", "mountPath": "/certificates"}],
                    "livenessProbe": {"failureThreshold": 60},
                },
            ],
        },
    }));
    let (meta, spec) = (&rendered["metadata"], &rendered["spec"]);
    assert_eq!((&meta["labels"]["team"], &meta["annotations"]["scrape"]), (&json!("a"), &json!("yes")));
    assert_eq!(meta["labels"][labels::MEMBER], "demo-x4k2p");
    for (field, value) in [
        ("serviceAccountName", json!("etcd")),
        ("priorityClassName", json!("high")),
        ("terminationGracePeriodSeconds", json!(60)),
        ("nodeSelector", json!({"kubernetes.io/os": "linux", "disk": "fast"})),
        ("affinity", Value::Null),
        ("tolerations", json!([{"key": "etcd", "operator": "Exists"}])),
        (
            "readinessGates",
            json!([{"conditionType": labels::IN_SERVICE}, {"conditionType": "example.org/balanced"}]),
        ),
        ("imagePullSecrets", json!([{"name": "pull"}])),
        ("hostAliases", json!([{"ip": "10.0.0.1", "hostnames": ["a"]}])),
    ] {
        assert_eq!(spec[field], value, "{field}");
    }
    let constraints: Vec<_> = spec["topologySpreadConstraints"]
        .as_array()
        .unwrap()
        .iter()
        .map(|constraint| &constraint["whenUnsatisfiable"])
        .collect();
    assert_eq!(constraints, ["ScheduleAnyway", "DoNotSchedule"]);
    assert_eq!(
        (&spec["securityContext"]["fsGroup"], &spec["securityContext"]["runAsUser"]),
        (&json!(1), &Value::Null)
    );
    assert_eq!(spec["securityContext"]["runAsNonRoot"], true);
    let names = |list: &Value| {
        list.as_array()
            .unwrap()
            .iter()
            .map(|item| item["name"].clone())
            .collect::<Vec<_>>()
    };
    assert_eq!(names(&spec["initContainers"]), ["guard", "tune"]);
    assert_eq!(names(&spec["containers"]), ["etcd", "backup"]);
    assert_eq!(names(&spec["volumes"]), ["data", "quorate", "certificates"]);
    let etcd = named(&spec["containers"], "etcd");
    assert_eq!(
        etcd["resources"],
        json!({"requests": {"cpu": "2", "memory": "128Mi"}, "limits": {"memory": "8Gi"}})
    );
    assert_eq!(names(&etcd["env"]), ["QUORATE_MEMBER", "POD_IP", "QUORATE_GOMEMLIMIT_PERCENT", "GOGC"]);
    assert_eq!(named(&etcd["ports"], "client")["hostPort"], 32379);
    assert_eq!(etcd["volumeMounts"].as_array().unwrap().len(), 3);
    assert_eq!(
        (&etcd["livenessProbe"]["failureThreshold"], &etcd["livenessProbe"]["httpGet"]["port"]),
        (&json!(60), &json!(2382))
    );
    assert_eq!(spec["initContainers"][0]["image"], "quorate:dev");
    assert_eq!(spec["initContainers"][0]["resources"]["limits"]["memory"], "32Mi");
}

/// Returns templates that set reserved fields, each with the paths that must be reported.
fn reserved_fields() -> Vec<(Value, &'static [&'static str])> {
    let etcd = |fields: Value| {
        let mut container = fields;
        container["name"] = "etcd".into();
        json!({"spec": {"containers": [container]}})
    };
    vec![
        (
            json!({"metadata": {"labels": {"quorate.dev/cluster": "x", "app.kubernetes.io/name": "x"}}}),
            &["labels.app.kubernetes.io/name", "labels.quorate.dev/cluster"],
        ),
        (
            json!({"metadata": {"name": "x", "annotations": {"quorate.dev/fingerprint": "x"}}}),
            &["metadata.name", "annotations.quorate.dev/fingerprint"],
        ),
        (json!({"metadata": null, "spec": null}), &["metadata: null", "spec: null"]),
        (
            json!({"spec": {"containers": null, "volumes": null, "initContainers": null, "readinessGates": null}}),
            &["readinessGates: null", "volumes: null", "initContainers: null", "containers: null"],
        ),
        (
            json!({"spec": {"hostname": "x", "subdomain": "y", "restartPolicy": "Never"}}),
            &["spec.hostname", "spec.subdomain", "spec.restartPolicy"],
        ),
        (
            json!({"spec": {"automountServiceAccountToken": true, "activeDeadlineSeconds": 5}}),
            &["automountServiceAccountToken", "activeDeadlineSeconds"],
        ),
        (
            json!({"spec": {"volumes": [{"name": "data", "emptyDir": {}}, {"name": "quorate", "emptyDir": {}}]}}),
            &["volumes[data]", "volumes[quorate]"],
        ),
        (
            json!({"spec": {"initContainers": [{"name": "guard", "image": "x"}]}}),
            &["initContainers[guard].image"],
        ),
        (
            etcd(json!({"image": "x", "imagePullPolicy": "Never"})),
            &[
                "image is not applied: use spec.image",
                "imagePullPolicy is not applied: use spec.imagePullPolicy",
            ],
        ),
        (
            etcd(json!({"command": ["x"], "args": ["y"]})),
            &["containers[etcd].command", "containers[etcd].args"],
        ),
        (etcd(json!({"readinessProbe": {"periodSeconds": 9}})), &["readinessProbe"]),
        (
            etcd(
                json!({"env": [{"name": "ETCD_NAME", "value": "x"}, {"name": "POD_IP", "value": "x"}, {"name": "QUORATE_MEMBER"}]}),
            ),
            &["env[ETCD_NAME]", "env[POD_IP]", "env[QUORATE_MEMBER]"],
        ),
        (
            etcd(json!({"ports": [{"containerPort": 2380, "name": "x", "protocol": "UDP"}]})),
            &["ports[x].name", "ports[x].protocol"],
        ),
        (
            etcd(
                json!({"volumeMounts": [{"mountPath": "/var/lib/etcd/", "name": "x"}, {"mountPath": "/quorate", "name": "y"}]}),
            ),
            &["volumeMounts[x]", "volumeMounts[y]"],
        ),
        (
            etcd(
                json!({"volumeMounts": [{"mountPath": "/var/lib/etcd/data", "name": "x"}, {"mountPath": "/etc/quorate/tls", "name": "y"}]}),
            ),
            &[
                "volumeMounts[x] is not applied: the operator mounts a volume at /var/lib/etcd;",
                "volumeMounts[y] is not applied: the operator mounts a volume at /etc/quorate;",
            ],
        ),
        (
            etcd(json!({"env": null, "volumeMounts": null, "ports": null})),
            &["env: null", "ports: null", "volumeMounts: null"],
        ),
    ]
}

#[test]
fn reserved_fields_are_kept_and_reported() {
    let plain = pod("{size: 3}");
    for (template, field_paths) in reserved_fields() {
        let ignored = render::ignored(&template);
        assert_eq!(ignored.len(), field_paths.len(), "{template}: {ignored:?}");
        for (reported, field_path) in ignored.iter().zip(field_paths) {
            assert!(
                reported.starts_with("spec.podTemplate.") && reported.contains(field_path),
                "{reported} lacks {field_path}"
            );
        }
        let mut rendered = with_template(&template);
        rendered["metadata"]["annotations"] = plain["metadata"]["annotations"].clone();
        assert_eq!(rendered, plain, "{template}");
        let spec = cluster(&format!("{{size: 3, podTemplate: {template}}}")).spec;
        assert_eq!(render::not_applied(&spec), ignored);
    }
}

#[test]
fn the_guard_has_default_limits_unless_requests_exceed_them() {
    let limits = |guard: Value| {
        let rendered = with_template(&json!({"spec": {"initContainers": [guard]}}));
        rendered["spec"]["initContainers"][0]["resources"]["limits"].clone()
    };
    assert_eq!(limits(json!({"name": "guard"})), json!({"cpu": "500m", "memory": "64Mi"}));
    assert_eq!(limits(json!({"name": "guard", "resources": {"requests": {"memory": "1Gi"}}})), Value::Null);
}

#[test]
fn command_can_set_the_absolute_path_of_etcd() {
    let container = |command: Value| json!({"spec": {"containers": [{"name": "etcd", "command": command}]}});
    let template = container(json!(["/opt/etcd/bin/etcd"]));
    assert!(render::ignored(&template).is_empty());
    let etcd = &with_template(&template)["spec"]["containers"][0];
    assert_eq!(etcd["command"], json!(["/quorate/quorate", "member", "run", "--etcd=/opt/etcd/bin/etcd"]));
    for other in [json!(["etcd"]), json!(["/bin/etcd", "--name=x"])] {
        assert_eq!(render::ignored(&container(other)).len(), 1);
    }
}

#[test]
fn only_members_with_a_pvc_are_safe_to_evict() {
    let may = |spec: &str| pod(spec)["metadata"]["annotations"][labels::SAFE_TO_EVICT].clone();
    assert_eq!(may("{size: 3}"), "true");
    assert_eq!(may("{size: 3, storage: {emptyDir: {}}}"), Value::Null);
    let retained = format!(
        "{{size: 3, podTemplate: {{metadata: {{annotations: {{{}: 'false'}}}}}}}}",
        labels::SAFE_TO_EVICT
    );
    assert_eq!(may(&retained), "false");
}

#[test]
fn only_the_tls_peer_port_is_excluded_from_a_mesh() {
    let excluded = |listen| {
        let mut member = member("{size: 3}");
        member.spec.transport.peer.listen = listen;
        let annotations = render::pod(&member, true, &render_context())
            .unwrap()
            .metadata
            .annotations
            .unwrap();
        annotations.get("traffic.sidecar.istio.io/excludeInboundPorts").cloned()
    };
    use quorate_plan::transport::Listen;
    assert_eq!((excluded(Listen::Both).as_deref(), excluded(Listen::Plain)), (Some("2383"), None));
}

#[test]
fn a_version_without_readyz_is_rejected() {
    let old = "{size: 3, version: 3.5.10}";
    let expected = "etcd 3.5.10 has no readiness endpoint (/readyz): use 3.5.11 or later";
    let refused = render::pod(&member(old), false, &render_context()).unwrap_err();
    assert_eq!(refused.to_string(), format!("cannot create Pod demo-x4k2p: {expected}"));
    render::pod(&member(old), true, &render_context()).expect("a started member has data and must get a Pod");
}

#[test]
fn a_mount_next_to_a_reserved_path_is_applied() {
    let mounts = json!([{"mountPath": "/var/lib/etcd-certificates", "name": "x"}]);
    let template = json!({"spec": {
        "volumes": [{"name": "x", "emptyDir": {}}],
        "containers": [{"name": "etcd", "volumeMounts": mounts}],
    }});
    assert!(render::ignored(&template).is_empty(), "{:?}", render::ignored(&template));
    let rendered = with_template(&template);
    let mount = named(&rendered["spec"]["containers"][0]["volumeMounts"], "x");
    assert_eq!(mount["mountPath"], "/var/lib/etcd-certificates");
}

#[test]
fn reserved_variables_are_kept_and_reported() {
    let spec = "{size: 3, etcd: {extraEnv: {POD_IP: a, QUORATE_MEMBER: b, GOGC: c}}}";
    let reported = render::not_applied(&cluster(spec).spec);
    assert_eq!(reported.len(), 2, "{reported:?}");
    assert!(reported[0].starts_with("spec.etcd.extraEnv.POD_IP is not applied: "), "{reported:?}");
    let rendered = pod(spec);
    let names: Vec<_> = rendered["spec"]["containers"][0]["env"]
        .as_array()
        .unwrap()
        .iter()
        .map(|container| &container["name"])
        .collect();
    assert_eq!(names, ["QUORATE_MEMBER", "POD_IP", "QUORATE_GOMEMLIMIT_PERCENT", "GOGC"]);
}

#[test]
fn an_invalid_template_reports_the_path() {
    for (template, expected) in [
        (json!([]), "expected an object with the fields metadata and spec"),
        (
            json!({"spec": {"nodeselector": {}, "containers": [{"name": "a", "imagee": "b"}]}}),
            "unknown fields spec.containers[0].imagee, spec.nodeselector",
        ),
        (json!({"spec": {"nodeName": ["a"]}}), "spec.nodeName: invalid type"),
        (
            json!({"spec": {"containers": [{"name": "etcd", "resources": {"limits": {"memory": [1]}}}]}}),
            "spec.containers[0].resources.limits.memory: ",
        ),
        (json!({"spec": {"containers": {"name": "etcd"}}}), "spec.containers: invalid type"),
        (json!({"spec": {"containers": [{"image": "x"}]}}), "spec.containers[0] has no name"),
        (json!({"spec": {"volumes": [{"emptyDir": {}}]}}), "spec.volumes[0] has no name"),
        (json!({"$patch": "delete"}), "unknown field $patch"),
    ] {
        let reported = render::check(&template).unwrap_err();
        assert!(reported.contains(expected), "{template}: {reported}");
        let mut member = member("{size: 3}");
        member.spec.pod_template = Some(template);
        let error = render::pod(&member, false, &render_context()).unwrap_err();
        assert!(matches!(&error, RenderError::Template { template: Template::Pod, .. }));
        assert!(error.to_string().starts_with("invalid spec.podTemplate for Pod demo-x4k2p: "), "{error}");
    }
    for good in
        [json!({}), json!({"spec": null}), json!({"spec": {"affinity": null, "nodeSelector": {"a": null}}})]
    {
        assert_eq!(render::check(&good), Ok(()), "{good}");
    }
}
