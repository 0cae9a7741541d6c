//! Simulates the scheduler, the kubelet and the volume provisioner. Every Pod is bound to the same node, gets
//! its own loopback address and runs immediately, and every PVC is bound.

use std::{collections::HashMap, net::Ipv4Addr, sync::Arc};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::{Node, PersistentVolumeClaim, Pod};
use kube::{
    Api, Client, ResourceExt,
    api::{Patch, PatchParams, PostParams},
};
use quorate_kubernetes::labels;
use quorate_member::guard::protocol::{ASSIGNMENT, Assignment};
use serde_json::{Value, json};
use tokio::{sync::mpsc, task::JoinSet};

use crate::{
    NAMESPACE, backups,
    pods::Pods,
    serve, tls,
    watches::{WatchEvent, uid},
};

/// The first two octets of the Pod addresses. All of 127.0.0.0/8 is local, and this range is unlikely to be
/// in use.
const NETWORK: [u8; 2] = [127, 77];
const NODE: &str = "node";

/// A running Pod.
struct RunningPod {
    address: Ipv4Addr,
    ready: bool,
    _serving: JoinSet<()>,
}

/// Handles watch events until the channel is closed.
pub async fn run(client: Client, simulated: Arc<Pods>, mut events: mpsc::UnboundedReceiver<WatchEvent>) {
    let node: Node = serde_json::from_value(json!({ "metadata": { "name": NODE } })).unwrap();
    Api::all(client.clone()).create(&PostParams::default(), &node).await.unwrap();
    let (pods, pvcs) = (api::<Pod>(&client), api::<PersistentVolumeClaim>(&client));
    let mut running: HashMap<String, RunningPod> = HashMap::new();
    let mut allocated: u16 = 0;
    let mut writes = JoinSet::new();
    while let Some(seen) = events.recv().await {
        while writes.try_join_next().is_some() {}
        let (name, uid) = (seen.object.name_any(), uid(&seen.object).to_owned());
        let is_member = seen.object.labels().contains_key(labels::MEMBER);
        match (seen.kind(), seen.deleted) {
            ("Pod", true) => {
                if let Some(pod) = running.remove(&uid) {
                    simulated.stop(pod.address);
                }
            }
            ("Pod", false)
                if !is_member && seen.field("/status/phase").is_some_and(|phase| phase == "Pending") =>
            {
                writes.spawn(status(pods.clone(), name, backups::finished_status(&seen)));
            }
            ("Pod", false) if is_member => match running.get_mut(&uid) {
                None => {
                    allocated += 1;
                    let [high, low] = allocated.to_be_bytes();
                    let address = Ipv4Addr::new(NETWORK[0], NETWORK[1], high, low);
                    let (cluster, assignment) = assignment(&seen);
                    simulated.begin(address, &cluster, assignment);
                    let mut serving = JoinSet::new();
                    serving.spawn(run_pod(client.clone(), Arc::clone(&simulated), name, address));
                    running.insert(uid, RunningPod { address, ready: false, _serving: serving });
                }
                // The readiness gate may be set before the phase is Running, so check both.
                Some(pod)
                    if !pod.ready
                        && seen.is(labels::IN_SERVICE)
                        && seen.field("/status/phase").is_some_and(|phase| phase == "Running") =>
                {
                    pod.ready = true;
                    writes.spawn(status(
                        pods.clone(),
                        name,
                        json!({ "conditions": [condition("Ready", true)] }),
                    ));
                }
                Some(_) => {}
            },
            ("PersistentVolumeClaim", true) => simulated.wipe(&name),
            ("PersistentVolumeClaim", false)
                if seen.field("/status/phase").is_none_or(|phase| phase != "Bound") =>
            {
                let size = seen.field("/spec/resources/requests/storage").cloned().unwrap_or_default();
                let bound = json!({
                    "phase": "Bound", "accessModes": ["ReadWriteOnce"], "capacity": { "storage": size },
                });
                writes.spawn(status(pvcs.clone(), name, bound));
            }
            _ => {}
        }
    }
}

/// Reports a Pod as not ready, as the node controller does for the Pods of a node that has stopped responding.
pub async fn mark_unready(client: &Client, name: &str) {
    let mut unready = condition("Ready", false);
    unready["lastTransitionTime"] = format!("{:.0}", Timestamp::now()).into();
    status(api::<Pod>(client), name.to_owned(), json!({ "conditions": [unready] })).await;
}

fn api<K>(client: &Client) -> Api<K>
where
    K: kube::Resource<Scope = k8s_openapi::NamespaceResourceScope>,
    K::DynamicType: Default,
{
    Api::namespaced(client.clone(), NAMESPACE)
}

/// Returns a Pod's cluster name and the guard's assignment.
fn assignment(seen: &WatchEvent) -> (String, Assignment) {
    let environment = seen
        .field("/spec/containers/0/env")
        .and_then(Value::as_array)
        .into_iter()
        .flatten();
    let reported = environment
        .filter(|variable| variable["name"] == ASSIGNMENT)
        .find_map(|variable| variable["value"].as_str());
    let assignment =
        serde_json::from_str(reported.expect("the Pod has no assignment")).expect("invalid assignment");
    (seen.object.labels()[labels::CLUSTER].clone(), assignment)
}

/// Binds a Pod to the node, reports it as running and serves its ports. The operator ignores a Pod without a node.
async fn run_pod(client: Client, simulated: Arc<Pods>, name: String, address: Ipv4Addr) {
    let pods = api::<Pod>(&client);
    let serving = serve::pod(&simulated, address, &tls::secret(&api(&client), &name).await).await;
    let binding = json!({ "metadata": { "name": name }, "target": { "name": NODE } });
    match pods
        .create_subresource::<_, Value>("binding", &name, &PostParams::default(), &binding)
        .await
    {
        Ok(_) => status(pods, name, running_status(address)).await,
        Err(error) => eprintln!("cannot bind {name}: {error}"),
    }
    serving.join_all().await;
}

/// Returns the status of a running Pod whose readiness gate is not set yet.
fn running_status(address: Ipv4Addr) -> Value {
    let now = format!("{:.0}", Timestamp::now());
    let conditions =
        [("PodScheduled", true), ("Initialized", true), ("ContainersReady", true), ("Ready", false)];
    json!({
        "phase": "Running",
        "podIP": address.to_string(),
        "podIPs": [{ "ip": address.to_string() }],
        "startTime": now,
        "conditions": conditions.map(|(kind, holds)| condition(kind, holds)),
        "containerStatuses": [{
            "name": labels::CONTAINER,
            "image": "etcd",
            "imageID": "etcd",
            "ready": true,
            "started": true,
            "restartCount": 0,
            "state": { "running": { "startedAt": now } },
        }],
    })
}

fn condition(kind: &str, holds: bool) -> Value {
    json!({ "type": kind, "status": if holds { "True" } else { "False" } })
}

/// Patches an object's status, unless the object has been deleted.
async fn status<K>(api: Api<K>, name: String, status: Value)
where
    K: Clone + serde::de::DeserializeOwned + std::fmt::Debug,
{
    let patch = Patch::Strategic(json!({ "status": status }));
    if let Err(error) = api.patch_status(&name, &PatchParams::default(), &patch).await
        && !matches!(&error, kube::Error::Api(status) if status.is_not_found())
    {
        eprintln!("cannot write the status of {name}: {error}");
    }
}
