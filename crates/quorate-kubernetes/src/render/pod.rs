//! The Pod of a member: the guard, etcd beside it, and what a person's template adds.

use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use quorate_api::EtcdMember;
use quorate_member::guard::protocol::{
    ASSIGNMENT, Assignment, CERTIFICATES, CLIENT_PORT, CLIENT_TLS_PORT, POD_FOLDER, VOLUME, authorities_file,
    certificate_file, key_file,
};
use quorate_plan::{
    MemberName, PeerDomain, Scheme, Side, Sides,
    transport::{Channel, Listen},
};
use serde_json::{Value, json};

use super::{
    Surroundings,
    in_place::{InPlaceFields, fixed_part},
    merge, meta,
    names::{
        CERTIFICATES_MODE, CERTIFICATES_VOLUME, CLIENT, CLIENT_TLS, DATA, PEER, PEER_TLS, POD_IP, PORTS,
        PROGRAM, is_own_variable,
    },
    peer_domain, probes, reserved, restore,
    secret::client_urls,
    template,
};
use crate::{
    error::{RenderError, Template},
    labels,
};

/// Where programs are looked for in images that do not say otherwise.
const USUAL_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Where the init container sees the folder of the program: its image has a file in the place of the other one.
const PROGRAM_FOLDER: &str = "/program";
/// The guard's flag for where etcd listens for clients.
const CLIENT_LISTEN: &str = "--client-listen=";
/// Who the processes are: nobody that owns anything else.
const USER: i64 = 65532;

/// The Pod of a member. `started` says whether etcd was ever started on its volume.
///
/// # Errors
/// When its podTemplate is not the template of a Pod.
pub fn pod(member: &EtcdMember, started: bool, around: &Surroundings) -> Result<Pod, RenderError> {
    let object = format!("Pod {}", member.name_any());
    // One that was started has data, and votes whether or not it counts as ready.
    if let Some(why) = member.spec.version.never_ready().filter(|_| !started) {
        return Err(RenderError::NeverReady { object, why });
    }
    let unwritable =
        |error: serde_json::Error| RenderError::Unwritable { object: object.clone(), why: error.to_string() };
    let mut pod = own_part(member, started, around).map_err(unwritable)?;
    if let Some(wanted) = &member.spec.pod_template {
        let unfit = |why| RenderError::Template { template: Template::Pod, object: object.clone(), why };
        template::check(wanted).map_err(unfit)?;
        merge::merge(&mut pod, &reserved::strip_pod(wanted).0);
    }
    let mut pod: Pod = serde_json::from_value(pod).map_err(|error| RenderError::Template {
        template: Template::Pod,
        object: object.clone(),
        why: error.to_string(),
    })?;
    pod.metadata.owner_references = Some(vec![meta::waiting_owner(member)]);
    meta::mark(&mut pod.metadata, pod_fingerprint(member));
    if let Some(in_place) = InPlaceFields::of(member.spec.pod_template.as_ref()).written() {
        pod.metadata
            .annotations
            .get_or_insert_default()
            .insert(labels::CHANGED_IN_PLACE.to_owned(), in_place);
    }
    Ok(pod)
}

/// The Pod without the user and the groups that the operator chose; `None` when it has none of them. OpenShift gives each
/// namespace a range of its own, refuses others, and puts one of that range where a Pod names none.
pub fn without_user(pod: &Pod) -> Option<Pod> {
    let mut other = pod.clone();
    let context = other.spec.as_mut()?.security_context.as_mut()?;
    for id in [&mut context.run_as_user, &mut context.run_as_group, &mut context.fs_group] {
        id.take_if(|id| *id == USER);
    }
    (other != *pod).then_some(other)
}

/// The mark of a Pod that is made from a member as it is now. What only the guard is told does not count: it changes
/// while the member stays what it is; neither does what can be changed in place. Nothing of the operator itself counts
/// either, such as its image: a newer operator must not find every Pod out of date.
pub fn pod_fingerprint(member: &EtcdMember) -> String {
    let spec = &member.spec;
    let mut value = json!({
        "version": spec.version,
        "image": spec.image,
        "imagePullPolicy": spec.image_pull_policy,
        "options": spec.options,
        "storage": spec.storage.as_ref().map(|storage| &storage.empty_dir),
        "podTemplate": fixed_part(spec.pod_template.as_ref()),
    });
    // Not before there is something to say: members of plain text keep their Pods.
    if let Some(fields) = value.as_object_mut().filter(|_| !spec.transport.is_default()) {
        fields.insert("transport".to_owned(), json!(spec.transport));
    }
    meta::fingerprint(&value)
}

/// The Pod as it is without a template.
fn own_part(member: &EtcdMember, started: bool, around: &Surroundings) -> Result<Value, serde_json::Error> {
    let name = member.name_any();
    let cluster = &member.spec.cluster;
    Ok(json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name,
            "namespace": around.namespace,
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
            "securityContext": user(),
            "affinity": affinity(cluster),
            "topologySpreadConstraints": spread(cluster),
            "initContainers": [guard(member, around)],
            "containers": [etcd(member, started, around)?],
            "volumes": volumes(member, started),
        },
    }))
}

/// The cluster autoscaler removes no node with a Pod that has an emptyDir or a controller which it does not know. Without data in
/// that volume a member may be moved, as far as the PodDisruptionBudget goes.
fn annotations(member: &EtcdMember) -> Value {
    match member.spec.storage.as_ref().is_some_and(|storage| storage.empty_dir.is_some()) {
        true => json!({}),
        false => json!({labels::SAFE_TO_EVICT: "true"}),
    }
}

/// Copies the guard to where the container of etcd finds it.
pub(super) fn guard(member: &EtcdMember, around: &Surroundings) -> Value {
    let template = member.spec.pod_template.as_ref();
    let template = template::container(template, "initContainers", labels::INIT_CONTAINER);
    // The quota of a namespace may demand limits. None of ephemeral storage: the kubelet takes it for one of the whole Pod, and
    // that has the data of some members.
    let limits = match template.and_then(|guard| guard.pointer("/resources/requests")) {
        // They may be higher.
        Some(_) => Value::Null,
        None => json!({"cpu": "500m", "memory": "64Mi"}),
    };
    json!({
        "name": labels::INIT_CONTAINER,
        "image": around.member_image,
        "args": ["member", "install", "--to", PROGRAM_FOLDER],
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": limits},
        "securityContext": confined(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": [{"name": PROGRAM, "mountPath": PROGRAM_FOLDER}],
    })
}

fn etcd(member: &EtcdMember, started: bool, around: &Surroundings) -> Result<Value, serde_json::Error> {
    let peers = peer_domain(&member.spec.cluster, &around.namespace, &around.cluster_domain);
    let Sides { peer: Channel { listen: peer, .. }, client: Channel { listen: client, .. } } =
        &member.spec.transport;
    let listens = |name: &str| match name {
        CLIENT => client.has(Scheme::Http),
        CLIENT_TLS => client.has(Scheme::Https),
        PEER => peer.has(Scheme::Http),
        PEER_TLS => peer.has(Scheme::Https),
        _ => true,
    };
    let ports: Vec<_> = PORTS
        .into_iter()
        .filter(|(name, _)| listens(name))
        .map(|(name, port)| json!({"name": name, "containerPort": port, "protocol": "TCP"}))
        .collect();
    let mut container = json!({
        "name": labels::CONTAINER,
        "image": member.spec.image,
        "command": command(member),
        "env": variables(member, &assignment(member, started, peers))?,
        "ports": ports,
        // Little enough for many small clusters on one node; real ones say what they need in the template.
        "resources": {"requests": {"cpu": "10m", "memory": "64Mi"}},
        "securityContext": confined(),
        "livenessProbe": probes::liveness(),
        "readinessProbe": probes::readiness(),
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "volumeMounts": mounts(member, started),
    });
    if let (Some(fields), Some(policy)) = (container.as_object_mut(), &member.spec.image_pull_policy) {
        fields.insert("imagePullPolicy".into(), policy.as_str().into());
    }
    Ok(container)
}

/// What starts the guard.
fn command(member: &EtcdMember) -> Vec<String> {
    let mut command = vec![format!("{POD_FOLDER}/quorate"), "member".to_owned(), "run".to_owned()];
    command.extend(client_listen(member).map(|urls| [CLIENT_LISTEN, &urls].concat()));
    command.extend(program(member).map(|path| format!("--etcd={path}")));
    command
}

/// Where the etcd of a member is, in an image that has it elsewhere.
pub fn program(member: &EtcdMember) -> Option<&str> {
    let template = member.spec.pod_template.as_ref();
    template::container(template, "containers", labels::CONTAINER).and_then(reserved::program)
}

/// Where the etcd of a member is told to listen for clients, if that is not where its guard would have it listen by itself.
fn client_listen(member: &EtcdMember) -> Option<String> {
    // The second one is where etcdctl looks that is told no endpoint. Go's 0.0.0.0 has the addresses of IPv6 as well.
    let urls = || format!("https://0.0.0.0:{CLIENT_TLS_PORT},https://127.0.0.1:{CLIENT_PORT}");
    (member.spec.transport.client.listen == Listen::Tls).then(urls)
}

/// The same as the Pod has it that is there, which an earlier operator may have made; without one, as the next Pod will.
pub fn told_client_listen(member: &EtcdMember, pod: Option<&Pod>) -> Option<String> {
    let Some(pod) = pod else { return client_listen(member) };
    let containers = &pod.spec.as_ref()?.containers;
    let etcd = containers.iter().find(|one| one.name == labels::CONTAINER)?;
    etcd.command.iter().flatten().find_map(|word| word.strip_prefix(CLIENT_LISTEN)).map(str::to_owned)
}

fn variables(member: &EtcdMember, assignment: &Assignment) -> Result<Vec<Value>, serde_json::Error> {
    let mut all = vec![
        json!({"name": ASSIGNMENT, "value": literal(&serde_json::to_string(assignment)?)}),
        json!({"name": POD_IP, "valueFrom": {"fieldRef": {"apiVersion": "v1", "fieldPath": "status.podIP"}}}),
    ];
    let extra = &member.spec.options.extra_env;
    let etcdctl = etcdctl(member);
    let missing = etcdctl.into_iter().filter(|(name, _)| !extra.contains_key(*name));
    all.extend(missing.map(|(name, value)| json!({"name": name, "value": value})));
    let others = extra.iter().filter(|(name, _)| !is_own_variable(name));
    all.extend(others.map(|(name, value)| json!({"name": name, "value": literal(value)})));
    Ok(all)
}

/// What etcdctl has to be told in the container of a member that listens for clients under TLS only: the member's own
/// certificate is one for clients too. They say nothing to the member, so a person's variables of these names win. No endpoints:
/// the default leads there.
///
/// The guard's program stands before the image's own etcdctl in `PATH`, and lets flags take the place of these variables.
fn etcdctl(member: &EtcdMember) -> Vec<(&'static str, String)> {
    let file = |name: &str| format!("{CERTIFICATES}/{name}");
    let own = program(member).and_then(|path| Some(format!("{}:", path.rsplit_once('/')?.0)));
    match member.spec.transport.client.listen {
        Listen::Plain | Listen::Both => Vec::new(),
        Listen::Tls => vec![
            ("ETCDCTL_CACERT", file(authorities_file(Side::Client))),
            ("ETCDCTL_CERT", file(certificate_file(Side::Client))),
            ("ETCDCTL_KEY", file(key_file(Side::Client))),
            ("PATH", format!("{POD_FOLDER}:{}{USUAL_PATH}", own.unwrap_or_default())),
        ],
    }
}

/// A value as it reaches the process: Kubernetes would put other variables in the place of `$(NAME)`, which no other
/// platform does.
pub fn literal(value: &str) -> String {
    value.replace('$', "$$")
}

/// What the guard of a member is told. `peers` is the domain of the cluster's members, see [`super::peer_domain`].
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
        restores: restore::source(member).filter(|_| !started),
        alone: member.annotations().contains_key(labels::ALONE),
    }
}

/// Those through which it gets at the backup that it begins with, as long as it has to.
fn store(member: &EtcdMember, started: bool) -> Vec<(Value, Value)> {
    let source = member.spec.restores.as_ref().filter(|_| !started);
    source.map(|source| restore::store_volumes(&source.store, true)).unwrap_or_default()
}

/// The volume into which the init container copies Quorate's binary. The kubelet evicts a Pod that exceeds the limit.
pub(super) fn program_volume() -> Value {
    // A debug build, as the end-to-end tests use, is four times as large as the published binary.
    let limit = if cfg!(debug_assertions) { "256Mi" } else { "64Mi" };
    json!({"name": PROGRAM, "emptyDir": {"sizeLimit": limit}})
}

fn volumes(member: &EtcdMember, started: bool) -> Vec<Value> {
    let mut all = vec![data_volume(member), program_volume()];
    if !member.spec.transport.is_default() {
        let secret = labels::member_secret(&member.name_any());
        let source = json!({"secretName": secret, "defaultMode": CERTIFICATES_MODE});
        all.push(json!({"name": CERTIFICATES_VOLUME, "secret": source}));
    }
    all.extend(store(member, started).into_iter().map(|(volume, _)| volume));
    all
}

fn mounts(member: &EtcdMember, started: bool) -> Vec<Value> {
    let mut all =
        vec![json!({"name": DATA, "mountPath": VOLUME}), json!({"name": PROGRAM, "mountPath": POD_FOLDER})];
    if !member.spec.transport.is_default() {
        all.push(json!({"name": CERTIFICATES_VOLUME, "mountPath": CERTIFICATES, "readOnly": true}));
    }
    all.extend(store(member, started).into_iter().map(|(_, mount)| mount));
    all
}

fn data_volume(member: &EtcdMember) -> Value {
    match member.spec.storage.as_ref().and_then(|storage| storage.empty_dir.as_ref()) {
        None => json!({"name": DATA, "persistentVolumeClaim": {"claimName": member.name_any()}}),
        Some(dir) => json!({"name": DATA, "emptyDir": dir}),
    }
}

/// Who the processes of a Pod are.
pub(super) fn user() -> Value {
    json!({
        "runAsNonRoot": true,
        "runAsUser": USER,
        "runAsGroup": USER,
        "fsGroup": USER,
        // A volume with many files is not walked through at every start.
        "fsGroupChangePolicy": "OnRootMismatch",
        "seccompProfile": {"type": "RuntimeDefault"},
    })
}

/// What Pod Security *restricted* asks of a container, and a root file system that nobody writes to.
pub(super) fn confined() -> Value {
    json!({
        "allowPrivilegeEscalation": false,
        "capabilities": {"drop": ["ALL"]},
        "readOnlyRootFilesystem": true,
    })
}

/// Members of a cluster rather on different nodes. Not strictly: a member beside another is better than none.
fn affinity(cluster: &str) -> Value {
    let term = json!({
        "labelSelector": {"matchLabels": meta::selector(cluster)},
        "topologyKey": "kubernetes.io/hostname",
    });
    json!({"podAntiAffinity": {
        "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "podAffinityTerm": term}],
    }})
}

/// Members of a cluster evenly over zones and nodes, as far as it goes.
fn spread(cluster: &str) -> [Value; 2] {
    ["topology.kubernetes.io/zone", "kubernetes.io/hostname"].map(|key| {
        json!({
            "maxSkew": 1,
            "topologyKey": key,
            "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": {"matchLabels": meta::selector(cluster)},
        })
    })
}
