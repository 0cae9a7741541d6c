//! Collects the parts of a report on Kubernetes, only through the API server. It never reads a Secret.

use futures::future::join_all;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use quorate_api::{EtcdBackup, EtcdMember, EtcdUser};
use quorate_kubernetes::{
    admin::{Server, is_name},
    labels,
};
use quorate_member::guard::protocol::METRICS_PORT;
use quorate_plan::MemberName;
use quorate_standalone::hosts::logs::LIMIT;
use serde_json::{Value, json};

use super::part::{Content, Part, with_deadline};
use crate::cli::{
    ClusterArgs,
    commands::kubernetes::explain::read_explanation,
    ui::exit::{CommandError, ExitCode},
};

/// How many of the newest Events are kept.
const MAX_EVENTS: usize = 1000;

/// Collects a report. Fails only if the cluster does not exist or its name cannot be determined.
pub(super) async fn collect(cluster_args: &ClusterArgs) -> Result<Vec<Part>, CommandError> {
    let server = &cluster_args.target.server().await?;
    let specified = cluster_args.cluster.as_deref();
    let cluster = with_deadline(server.cluster(specified)).await;
    let (name, cluster) = match (cluster, specified.filter(|name| is_name(name))) {
        (Ok(cluster), _) => (cluster.name_any(), Ok(cluster)),
        (Err(error), Some(name)) if error.code != ExitCode::NotFound => (name.to_owned(), Err(error)),
        (Err(error), _) => return Err(error),
    };

    let name = name.as_str();
    let namespace = Some(server.namespace.as_str());
    let selector = format!("{}={name}", labels::CLUSTER);
    let found = || cluster.as_ref().map_err(CommandError::failed);

    let (status, explanation, members, pvcs, users, backups, events, pods, operator) = tokio::join!(
        Part::collect("status.yaml", async {
            Content::object(cluster_args.target.client(Some(name)).await?.status().await?)
        }),
        Part::collect("explain.txt", async {
            read_explanation(server, found()?).await.map(Content::Explanation)
        }),
        Part::collect("etcdmembers.yaml", async {
            Content::object(server.list::<EtcdMember>(namespace, &selector).await?)
        }),
        Part::collect("pvcs.yaml", async {
            Content::object(server.list::<PersistentVolumeClaim>(namespace, &selector).await?)
        }),
        Part::collect("etcdusers.yaml", async {
            Ok(belonging_to(server.list::<EtcdUser>(namespace, "").await?, name))
        }),
        Part::collect("etcdbackups.yaml", async {
            Ok(belonging_to(server.list::<EtcdBackup>(namespace, "").await?, name))
        }),
        Part::collect("events.yaml", async { Ok(events(server.list::<Event>(namespace, "").await?, name)) }),
        collect_members(server, &selector),
        Box::pin(collect_operator(server)),
    );

    let spec = Part::new("spec.yaml", found().and_then(Content::object));
    let parts = [spec, status, explanation, events, members, pvcs, users, backups];
    Ok(parts.into_iter().chain(pods).chain(operator).collect())
}

/// Returns the objects whose `spec.cluster` is `cluster`.
fn belonging_to(objects: Vec<Value>, cluster: &str) -> Content {
    Content::Object(
        objects
            .into_iter()
            .filter(|object| text(object, "/spec/cluster") == cluster)
            .collect(),
    )
}

async fn collect_members(server: &Server, selector: &str) -> Vec<Part> {
    let pods = match with_deadline(server.list::<Pod>(Some(&server.namespace), selector)).await {
        Ok(pods) => pods,
        Err(error) => return vec![Part::new("pods.yaml", Err(error))],
    };

    let mut parts = vec![Part::new("pods.yaml", Content::object(&pods))];
    let members = join_all(pods.iter().map(|pod| collect_member(server, pod))).await;
    parts.extend(members.into_iter().flatten());
    parts
}

async fn collect_member(server: &Server, pod: &Value) -> Vec<Part> {
    let name = text(pod, "/metadata/name");
    let metrics = async { Ok(Content::Verbatim(server.metrics(name, METRICS_PORT).await?)) };
    let (mut parts, metrics) = tokio::join!(
        logs(server, pod, labels::CONTAINER, format!("members/{name}/etcd")),
        Part::collect(format!("members/{name}/metrics.txt"), metrics),
    );
    parts.push(metrics);
    parts
}

async fn collect_operator(server: &Server) -> Vec<Part> {
    let missing = |error| vec![Part::new("operator", Err(error))];
    let pods = match with_deadline(server.list::<Pod>(None, &format!("{}=quorate", labels::APP_NAME))).await {
        Ok(pods) if pods.is_empty() => return missing(CommandError::failed("no operator is running")),
        Ok(pods) => pods,
        Err(error) => return missing(error),
    };

    let mut parts = vec![Part::new("operator/pods.yaml", Content::object(&pods))];
    let replicas = pods.iter().map(|pod| {
        let name = format!("operator/{}", text(pod, "/metadata/name"));
        logs(server, pod, text(pod, "/spec/containers/0/name"), name)
    });
    parts.extend(join_all(replicas).await.into_iter().flatten());
    parts
}

/// Collects the log of a container as `name.log`, and the log of its previous run if it has restarted.
async fn logs(server: &Server, pod: &Value, container: &str, name: String) -> Vec<Part> {
    let statuses = pod.pointer("/status/containerStatuses").and_then(Value::as_array);
    let status = statuses.into_iter().flatten().find(|status| text(status, "/name") == container);
    let has_restarted = status.is_some_and(|status| status.pointer("/lastState/terminated").is_some());

    let location = (text(pod, "/metadata/namespace"), text(pod, "/metadata/name"));
    let collect = |previous: bool, suffix: &str| {
        let log =
            async move { Ok(Content::Log(server.log_tail(location, container, previous, LIMIT).await?)) };
        Part::collect(format!("{name}.{suffix}"), log)
    };

    let mut runs = vec![collect(false, "log")];
    if has_restarted {
        runs.push(collect(true, "previous.log"));
    }
    join_all(runs).await
}

/// Returns the newest Events of a cluster and of its past and present members, from oldest to newest.
fn events(mut all: Vec<Value>, cluster: &str) -> Content {
    all.retain(|event| {
        let name = text(event, "/involvedObject/name");
        name == cluster || MemberName::is_of(cluster, name)
    });
    all.sort_by_cached_key(event_time);

    let newest = all.iter().skip(all.len().saturating_sub(MAX_EVENTS));
    Content::Object(newest.map(event_summary).collect())
}

fn event_time(event: &Value) -> Option<jiff::Timestamp> {
    let fields = ["/series/lastObservedTime", "/lastTimestamp", "/eventTime", "/metadata/creationTimestamp"];
    fields.into_iter().find_map(|field| text(event, field).parse().ok())
}

fn event_summary(event: &Value) -> Value {
    json!({
        "time": event_time(event),
        "count": event.pointer("/series/count").or(event.get("count")),
        "kind": text(event, "/involvedObject/kind"),
        "name": text(event, "/involvedObject/name"),
        "type": text(event, "/type"),
        "reason": text(event, "/reason"),
        "message": text(event, "/message"),
    })
}

fn text<'v>(object: &'v Value, pointer: &str) -> &'v str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}
