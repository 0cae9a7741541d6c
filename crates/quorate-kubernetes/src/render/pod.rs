//! Renders a member's Pod, in which the guard supervises etcd, and merges the user's template into it.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{EnvVar, Pod};
use kube::ResourceExt;
use quorate_api::EtcdMember;
use quorate_backup::{
    pod::{REQUIRES_AUTH, SELECTION},
    timeline::Selection,
};
use quorate_member::guard::protocol::{
    ASSIGNMENT, Assignment, CERTIFICATES, CLIENT_PORT, CLIENT_TLS_PORT, GO_MEMORY_PERCENT, PEER_TLS_PORT,
    POD_DIR, REQUIRE_INITIAL_CHECK, VOLUME, authorities_file, certificate_file, key_file,
};
use quorate_plan::{MemberName, PeerDomain, Scheme, Side, Transport, transport::Listen};
use serde_json::{Value, json};

use super::{
    ImagePull, RenderContext, hash,
    in_place::{InPlaceFields, fingerprinted_part},
    merge, meta,
    names::{
        BINARY_VOLUME, CERTIFICATES_MODE, CERTIFICATES_VOLUME, CLIENT, CLIENT_TLS, DATA, PEER, PEER_TLS,
        POD_IP, PORTS, is_reserved_variable,
    },
    peer_domain, placement, probes,
    requests::{ResourceDefaults, clamp_defaults},
    reserved, restore,
    secret::client_urls,
    template,
};
use crate::{
    error::{RenderError, Template},
    labels,
};

/// The default `PATH` of container images.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Where the init container mounts the binary's volume. Its image has a file at [`POD_DIR`].
const INIT_BINARY_DIR: &str = "/program";
/// The guard's flag that overrides etcd's client listen URLs.
const CLIENT_LISTEN: &str = "--client-listen=";
/// The user and group ID of the processes: an unprivileged ID that owns nothing else.
const USER: i64 = 65532;
/// The annotations with the ports that the sidecars of Istio and Linkerd leave alone.
const MESH_EXCLUSIONS: [&str; 4] = [
    "traffic.sidecar.istio.io/excludeInboundPorts",
    "traffic.sidecar.istio.io/excludeOutboundPorts",
    "config.linkerd.io/skip-inbound-ports",
    "config.linkerd.io/skip-outbound-ports",
];

/// Renders a member's Pod. `started` is whether etcd has ever been started on the member's volume.
///
/// # Errors
/// Fails if `podTemplate` is not a valid Pod template, or if a new member has an etcd version that never
/// reports readiness or an invalid restore request.
pub fn pod(member: &EtcdMember, started: bool, context: &RenderContext) -> Result<Pod, RenderError> {
    let object = format!("Pod {}", member.name_any());

    // A member that was started has data and votes even while unready, so it still gets a Pod.
    if !started && let Some(reason) = member.spec.version.never_ready() {
        return Err(RenderError::NeverReady { object, reason });
    }
    let selection = if started {
        None
    } else {
        restore::selection(member)
            .map_err(|error| RenderError::NeverReady { object: object.clone(), reason: error })?
    };

    let unwritable = |error: serde_json::Error| RenderError::Unwritable {
        object: object.clone(),
        reason: error.to_string(),
    };
    let mut pod = base_pod(member, started, selection, context).map_err(unwritable)?;
    ImagePull::from_member(member).apply(&mut pod);

    let invalid = |reason| RenderError::Template { template: Template::Pod, object: object.clone(), reason };
    if let Some(desired) = &member.spec.pod_template {
        template::check(desired).map_err(invalid)?;
        clamp_defaults(&mut pod, desired);
        merge::merge(&mut pod, &reserved::strip_pod(desired).0);
    }
    if let Some(predecessor) = member.annotations().get(labels::SUCCEEDS) {
        placement::ignore_predecessor(&mut pod, predecessor);
    }

    let mut pod: Pod = serde_json::from_value(pod).map_err(|error| invalid(error.to_string()))?;
    pod.metadata.owner_references = Some(vec![meta::blocking_owner(member)]);
    meta::inherit(&mut pod.metadata, member);
    meta::set_fingerprint(&mut pod.metadata, pod_fingerprint(member));
    if let Some(in_place) = InPlaceFields::from_template(member.spec.pod_template.as_ref()).written() {
        pod.annotations_mut().insert(labels::CHANGED_IN_PLACE.to_owned(), in_place);
    }

    Ok(pod)
}

/// Makes the Pod's guard run the initial corruption check even after a clean stop. This is not part of the fingerprint,
/// because a running member needs no restart for it.
pub(crate) fn require_initial_check(pod: &mut Pod) {
    let mut containers = pod.spec.iter_mut().flat_map(|spec| &mut spec.containers);
    let Some(etcd) = containers.find(|container| container.name == labels::CONTAINER) else {
        return;
    };

    let variable =
        EnvVar { name: REQUIRE_INITIAL_CHECK.into(), value: Some("true".into()), value_from: None };
    etcd.env.get_or_insert_default().push(variable);
}

/// Returns the Pod without the operator's default user and group IDs, or `None` if it has none of them.
///
/// OpenShift assigns an ID range to each namespace, rejects IDs outside it, and fills in omitted IDs.
pub(crate) fn without_user(pod: &Pod) -> Option<Pod> {
    let mut other = pod.clone();
    let context = other.spec.as_mut()?.security_context.as_mut()?;
    for id in [&mut context.run_as_user, &mut context.run_as_group, &mut context.fs_group] {
        if *id == Some(USER) {
            *id = None;
        }
    }

    (other != *pod).then_some(other)
}

/// Returns the fingerprint of the Pod that would be rendered for this member.
///
/// It excludes the guard's runtime inputs, which change during a member's life, and the fields that can be
/// changed in place. It also excludes the operator's image and settings, so that upgrading the operator does
/// not make every Pod outdated.
pub fn pod_fingerprint(member: &EtcdMember) -> String {
    let spec = &member.spec;
    let mut value = json!({
        "version": spec.version,
        "image": spec.image,
        "imagePullPolicy": spec.image_pull_policy,
        "options": spec.options,
        "storage": spec.storage.as_ref().map(|storage| &storage.empty_dir),
        "podTemplate": fingerprinted_part(spec.pod_template.as_ref()),
    });

    // Omitted by default, so that members without TLS keep the fingerprint that earlier releases gave them.
    if !spec.transport.is_default()
        && let Some(fields) = value.as_object_mut()
    {
        fields.insert("transport".to_owned(), json!(spec.transport));
    }

    hash::fingerprint(&value)
}

/// Renders the Pod before the user's template is merged into it.
fn base_pod(
    member: &EtcdMember,
    started: bool,
    selection: Option<Selection>,
    context: &RenderContext,
) -> Result<Value, serde_json::Error> {
    let name = member.name_any();
    let cluster = &member.spec.cluster;
    Ok(json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name,
            "namespace": context.namespace,
            "labels": meta::member_labels(member),
            "annotations": annotations(member),
        },
        "spec": {
            "nodeSelector": {"kubernetes.io/os": "linux"},
            "hostname": name,
            "subdomain": labels::peer_service(cluster),
            "restartPolicy": "Always",
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": 30,
            "readinessGates": [{"conditionType": labels::IN_SERVICE}],
            "securityContext": pod_security_context(),
            "affinity": placement::affinity(cluster, member.annotations().contains_key(labels::SUCCEEDS)),
            "topologySpreadConstraints": placement::spread_constraints(cluster),
            "initContainers": [guard(member, context)],
            "containers": [etcd_container(member, started, selection, context)?],
            "volumes": volumes(member, started),
        },
    }))
}

/// Marks the Pod as safe to evict, within the PodDisruptionBudget, unless its data is in an emptyDir.
/// Otherwise the cluster autoscaler would never remove the node, because the Pod has an emptyDir and an
/// unknown controller.
///
/// Also keeps the sidecar of a service mesh off the TLS peer port: etcd rejects a peer whose source address does not match
/// its certificate. Plaintext peer traffic stays in the mesh, which may be all that protects it.
fn annotations(member: &EtcdMember) -> BTreeMap<&'static str, String> {
    let is_ephemeral = member.spec.storage.as_ref().is_some_and(|storage| storage.empty_dir.is_some());

    let mut annotations = BTreeMap::new();
    if !is_ephemeral {
        annotations.insert(labels::SAFE_TO_EVICT, "true".to_owned());
    }
    if member.spec.transport.peer.listen.has(Scheme::Https) {
        annotations.extend(MESH_EXCLUSIONS.map(|name| (name, PEER_TLS_PORT.to_string())));
    }
    annotations
}

/// Renders the init container, which copies the guard binary to a volume shared with the main container.
pub(super) fn guard(member: &EtcdMember, context: &RenderContext) -> Value {
    let template = member.spec.pod_template.as_ref();
    let template = template::container(template, "initContainers", labels::INIT_CONTAINER);

    // A ResourceQuota may require limits. There is no ephemeral storage limit, because the kubelet would
    // apply it to the whole Pod, including data in an emptyDir.
    let limits = match template.and_then(|guard| guard.pointer("/resources/requests")) {
        // The template's requests may exceed the default limits.
        Some(_) => Value::Null,
        None => json!({"cpu": "500m", "memory": "64Mi"}),
    };

    json!({
        "name": labels::INIT_CONTAINER,
        "image": context.member_image,
        "args": ["member", "install", "--to", INIT_BINARY_DIR],
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": limits},
        "securityContext": container_security_context(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [{"name": BINARY_VOLUME, "mountPath": INIT_BINARY_DIR}],
    })
}

fn etcd_container(
    member: &EtcdMember,
    started: bool,
    selection: Option<Selection>,
    context: &RenderContext,
) -> Result<Value, serde_json::Error> {
    let peers = peer_domain(&member.spec.cluster, &context.namespace, &context.cluster_domain);
    let ports: Vec<_> = PORTS
        .into_iter()
        .filter(|(name, _)| listens_on(&member.spec.transport, name))
        .map(|(name, port)| json!({"name": name, "containerPort": port, "protocol": "TCP"}))
        .collect();

    let mut container = json!({
        "name": labels::CONTAINER,
        "image": member.spec.image,
        "command": command(member),
        "env": variables(member, &assignment(member, started, peers), selection)?,
        "ports": ports,
        "resources": ResourceDefaults::from_members([member]).for_member(),
        "securityContext": container_security_context(),
        "livenessProbe": probes::liveness(),
        "readinessProbe": probes::readiness(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": mounts(member, started),
    });

    if let Some(policy) = &member.spec.image_pull_policy
        && let Some(fields) = container.as_object_mut()
    {
        fields.insert("imagePullPolicy".into(), policy.as_str().into());
    }

    Ok(container)
}

fn listens_on(transport: &Transport, port_name: &str) -> bool {
    match port_name {
        CLIENT => transport.client.listen.has(Scheme::Http),
        CLIENT_TLS => transport.client.listen.has(Scheme::Https),
        PEER => transport.peer.listen.has(Scheme::Http),
        PEER_TLS => transport.peer.listen.has(Scheme::Https),
        _ => true,
    }
}

/// Returns the command line that starts the guard.
fn command(member: &EtcdMember) -> Vec<String> {
    let mut command = vec![format!("{POD_DIR}/quorate"), "member".to_owned(), "run".to_owned()];
    if let Some(urls) = client_listen(member) {
        command.push([CLIENT_LISTEN, &urls].concat());
    }
    if let Some(path) = etcd_path(member) {
        command.push(format!("--etcd={path}"));
    }
    command
}

/// Returns the path of the etcd binary if the member's Pod template sets one.
pub(crate) fn etcd_path(member: &EtcdMember) -> Option<&str> {
    let template = member.spec.pod_template.as_ref();
    template::container(template, "containers", labels::CONTAINER).and_then(reserved::etcd_path)
}

/// Returns etcd's client listen URLs if they differ from the guard's default.
fn client_listen(member: &EtcdMember) -> Option<String> {
    if member.spec.transport.client.listen != Listen::Tls {
        return None;
    }

    // The second URL is etcdctl's default endpoint. In Go, 0.0.0.0 also covers IPv6 addresses.
    Some(format!("https://0.0.0.0:{CLIENT_TLS_PORT},https://127.0.0.1:{CLIENT_PORT}"))
}

/// Returns the guard's `--client-listen` value in the existing Pod, which an earlier release may have
/// created. Without a Pod, returns the value that the next Pod will have.
pub(crate) fn existing_client_listen(member: &EtcdMember, pod: Option<&Pod>) -> Option<String> {
    let Some(pod) = pod else {
        return client_listen(member);
    };

    let containers = &pod.spec.as_ref()?.containers;
    let etcd = containers.iter().find(|container| container.name == labels::CONTAINER)?;
    etcd.command
        .iter()
        .flatten()
        .find_map(|word| word.strip_prefix(CLIENT_LISTEN))
        .map(str::to_owned)
}

fn variables(
    member: &EtcdMember,
    assignment: &Assignment,
    selection: Option<Selection>,
) -> Result<Vec<Value>, serde_json::Error> {
    let mut env = vec![
        json!({"name": ASSIGNMENT, "value": literal(&serde_json::to_string(assignment)?)}),
        json!({"name": POD_IP, "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "status.podIP"}}}),
    ];
    if let Some(selection) = selection {
        env.push(json!({"name": SELECTION, "value": serde_json::to_string(&selection)?}));
        if member.annotations().contains_key(labels::REQUIRES_AUTH) {
            env.push(json!({"name": REQUIRES_AUTH, "value": "true"}));
        }
    }

    let mut defaults = etcdctl_variables(member);
    if let Some(percent) = ResourceDefaults::from_members([member]).go_memory_percent() {
        defaults.push((GO_MEMORY_PERCENT, percent.to_owned()));
    }

    let extra_env = &member.spec.options.extra_env;
    for (name, value) in defaults {
        if !extra_env.contains_key(name) {
            env.push(json!({"name": name, "value": value}));
        }
    }
    for (name, value) in extra_env {
        if !is_reserved_variable(name) {
            env.push(json!({"name": name, "value": literal(value)}));
        }
    }

    Ok(env)
}

/// Returns the environment variables that etcdctl needs in a member that accepts only TLS clients.
///
/// The member's certificate doubles as the client certificate, and the default endpoint reaches the member.
/// The variables do not affect etcd, so `extraEnv` may override them.
///
/// The guard binary precedes the image's etcdctl in `PATH`, and lets flags override these variables.
fn etcdctl_variables(member: &EtcdMember) -> Vec<(&'static str, String)> {
    let file = |name: &str| format!("{CERTIFICATES}/{name}");
    let etcd_dir = etcd_path(member).and_then(|path| Some(format!("{}:", path.rsplit_once('/')?.0)));

    match member.spec.transport.client.listen {
        Listen::Plain | Listen::Both => Vec::new(),
        Listen::Tls => vec![
            ("ETCDCTL_CACERT", file(authorities_file(Side::Client))),
            ("ETCDCTL_CERT", file(certificate_file(Side::Client))),
            ("ETCDCTL_KEY", file(key_file(Side::Client))),
            ("PATH", format!("{POD_DIR}:{}{DEFAULT_PATH}", etcd_dir.unwrap_or_default())),
        ],
    }
}

/// Escapes a value so that it reaches the process unchanged. Kubernetes would expand `$(NAME)`, which the
/// other platforms do not.
pub fn literal(value: &str) -> String {
    value.replace('$', "$$")
}

/// Returns the configuration of a member's guard. `peers` is the result of [`super::peer_domain`].
pub fn assignment(member: &EtcdMember, started: bool, peers: String) -> Assignment {
    let name = MemberName(member.name_any());
    let transport = member.spec.transport.clone();
    let (peer_url, second_peer_url) = PeerDomain(peers.clone()).peer_urls(&name, transport.peer.listen);

    Assignment {
        uid: meta::uid(member),
        version: member.spec.version,
        options: member.spec.options.clone(),
        peer_url,
        second_peer_url,
        client_url: client_urls(&name.0, &peers, transport.client.listen).join(","),
        transport,
        admission: member.spec.admission.clone(),
        name,
        peers,
        started,
        restores: if started { None } else { restore::source(member) },
        is_sole_volume: member.annotations().contains_key(labels::SOLE_VOLUME),
    }
}

/// Returns the volumes and mounts of the backup store, as long as the member still has to restore from it.
fn restore_volumes(member: &EtcdMember, started: bool) -> Vec<(Value, Value)> {
    match &member.spec.restores {
        Some(source) if !started => restore::seed_volumes(source, &member.spec.cluster),
        _ => Vec::new(),
    }
}

/// The volume into which the init container copies Quorate's binary. The kubelet evicts a Pod that exceeds
/// the limit.
pub(super) fn binary_volume() -> Value {
    // A debug build, as the end-to-end tests use, is four times as large as the published binary.
    let limit = if cfg!(debug_assertions) { "256Mi" } else { "64Mi" };
    json!({"name": BINARY_VOLUME, "emptyDir": {"sizeLimit": limit}})
}

fn volumes(member: &EtcdMember, started: bool) -> Vec<Value> {
    let mut volumes = vec![data_volume(member), binary_volume()];
    if !member.spec.transport.is_default() {
        let secret = labels::member_secret(&member.name_any());
        let source = json!({"secretName": secret, "defaultMode": CERTIFICATES_MODE});
        volumes.push(json!({"name": CERTIFICATES_VOLUME, "secret": source}));
    }
    volumes.extend(restore_volumes(member, started).into_iter().map(|(volume, _)| volume));
    volumes
}

fn mounts(member: &EtcdMember, started: bool) -> Vec<Value> {
    let mut mounts = vec![
        json!({"name": DATA, "mountPath": VOLUME}),
        json!({"name": BINARY_VOLUME, "mountPath": POD_DIR}),
    ];
    if !member.spec.transport.is_default() {
        mounts.push(json!({"name": CERTIFICATES_VOLUME, "mountPath": CERTIFICATES, "readOnly": true}));
    }
    mounts.extend(restore_volumes(member, started).into_iter().map(|(_, mount)| mount));
    mounts
}

fn data_volume(member: &EtcdMember) -> Value {
    match member.spec.storage.as_ref().and_then(|storage| storage.empty_dir.as_ref()) {
        None => json!({"name": DATA, "persistentVolumeClaim": {"claimName": member.name_any()}}),
        Some(dir) => json!({"name": DATA, "emptyDir": dir}),
    }
}

/// Returns the Pod's security context.
pub(super) fn pod_security_context() -> Value {
    json!({
        "runAsNonRoot": true,
        "runAsUser": USER,
        "runAsGroup": USER,
        "fsGroup": USER,
        // Avoids changing the ownership of every file on the volume at each start.
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": {"type": "RuntimeDefault"},
    })
}

/// Returns a container security context that meets the `restricted` Pod Security Standard and has a read-only
/// root file system.
pub(super) fn container_security_context() -> Value {
    json!({
        "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]},
        "readOnlyRootFilesystem": true,
    })
}
