//! Collects the parts of a report on Kubernetes, only through the API server. It never reads a Secret.

use futures::future::join_all;
use k8s_openapi::api::core::v1::{Event, PersistentVolumeClaim, Pod};
use kube::ResourceExt;
use quorate_api::{EtcdBackup, EtcdMember, EtcdUser};
use quorate_hosts::hosts::logs::LIMIT;
use quorate_kubernetes::{
    admin::{Server, is_name},
    labels,
};
use quorate_member::guard::protocol::METRICS_PORT;
use quorate_plan::MemberName;
use serde_json::{Value, json};

use super::part::{Content, Part, with_deadline};
use crate::commands::{
    ClusterArgs,
    exit::{CommandError, ExitCode},
    kubernetes::explain::explained,
};

/// How many of the newest Events are kept.
const EVENTS: usize = 1000;

type Listed = Result<Vec<Value>, CommandError>;

/// Collects a report. Fails only if the cluster does not exist or its name cannot be determined.
pub(super) async fn collect(cluster_args: &ClusterArgs) -> Result<Vec<Part>, CommandError> {
    let server = &cluster_args.target.server().await?;
    let specified = cluster_args.cluster.as_deref();
    let (name, cluster) =
        match (with_deadline(server.cluster(specified)).await, specified.filter(|name| is_name(name))) {
            (Ok(cluster), _) => (cluster.name_any(), Ok(cluster)),
            (Err(error), Some(name)) if error.code != ExitCode::NotFound => (name.to_owned(), Err(error)),
            (Err(error), _) => return Err(error),
        };
    let (name, here) = (name.as_str(), Some(server.namespace.as_str()));
    let selector = format!("{}={name}", labels::CLUSTER);
    let found = || cluster.as_ref().map_err(CommandError::failed);
    let with_spec = |all: Vec<Value>| {
        let objects = all.into_iter().filter(|object| text(object, "/spec/cluster") == name);
        Content::Object(objects.collect())
    };
    let (status, explanation, members, pvcs, users, backups, events, pods, operator) = tokio::join!(
        Part::collect("status.yaml", async {
            Content::object(cluster_args.target.client(Some(name)).await?.status().await?)
        }),
        Part::collect("explain.txt", async { explained(server, found()?).await.map(Content::Explanation) }),
        Part::collect("etcdmembers.yaml", async {
            Content::object(server.list::<EtcdMember>(here, &selector).await?)
        }),
        Part::collect("pvcs.yaml", async {
            Content::object(server.list::<PersistentVolumeClaim>(here, &selector).await?)
        }),
        Part::collect("etcdusers.yaml", async { Ok(with_spec(server.list::<EtcdUser>(here, "").await?)) }),
        Part::collect("etcdbackups.yaml", async {
            Ok(with_spec(server.list::<EtcdBackup>(here, "").await?))
        }),
        Part::collect("events.yaml", async { Ok(events(server.list::<Event>(here, "").await?, name)) }),
        async { of_members(server, with_deadline(server.list::<Pod>(here, &selector)).await).await },
        Box::pin(of_operator(server)),
    );
    let spec = Part::new("spec.yaml", found().and_then(Content::object));
    let parts = [spec, status, explanation, events, members, pvcs, users, backups];
    Ok(parts.into_iter().chain(pods).chain(operator).collect())
}

async fn of_members(server: &Server, pods: Listed) -> Vec<Part> {
    let Ok(pods) = pods else {
        return vec![Part::new("pods.yaml", pods.and_then(Content::object))];
    };
    let of_pod = async |pod: &Value| {
        let name = text(pod, "/metadata/name");
        let scraped = async { Ok(Content::Verbatim(server.metrics(name, METRICS_PORT).await?)) };
        let (mut parts, scraped) = tokio::join!(
            logs(server, pod, labels::CONTAINER, format!("members/{name}/etcd")),
            Part::collect(format!("members/{name}/metrics.txt"), scraped),
        );
        parts.push(scraped);
        parts
    };
    let mut parts = vec![Part::new("pods.yaml", Content::object(&pods))];
    parts.extend(join_all(pods.iter().map(of_pod)).await.into_iter().flatten());
    parts
}

async fn of_operator(server: &Server) -> Vec<Part> {
    let missing = |error| vec![Part::new("operator", Err(error))];
    let pods = match with_deadline(server.list::<Pod>(None, &format!("{}=quorate", labels::APP_NAME))).await {
        Ok(pods) if pods.is_empty() => return missing(CommandError::failed("no operator is running")),
        Ok(pods) => pods,
        Err(error) => return missing(error),
    };
    let of_pod = async |pod: &Value| {
        let name = format!("operator/{}", text(pod, "/metadata/name"));
        logs(server, pod, text(pod, "/spec/containers/0/name"), name).await
    };
    let mut parts = vec![Part::new("operator/pods.yaml", Content::object(&pods))];
    parts.extend(join_all(pods.iter().map(of_pod)).await.into_iter().flatten());
    parts
}

/// Collects the log of a container as `name.log`, and the log of its previous run if it has restarted.
async fn logs(server: &Server, pod: &Value, container: &str, name: String) -> Vec<Part> {
    let statuses = pod.pointer("/status/containerStatuses").and_then(Value::as_array);
    let status = statuses.into_iter().flatten().find(|status| text(status, "/name") == container);
    let restarted = status.is_some_and(|status| status.pointer("/lastState/terminated").is_some());
    let runs = [(false, "log")].into_iter().chain(restarted.then_some((true, "previous.log")));
    let location = (text(pod, "/metadata/namespace"), text(pod, "/metadata/name"));
    let collect = |(previous, suffix): (bool, &str)| {
        let log =
            async move { Ok(Content::Log(server.log_tail(location, container, previous, LIMIT).await?)) };
        Part::collect(format!("{name}.{suffix}"), log)
    };
    join_all(runs.map(collect)).await
}

/// Returns the newest Events of a cluster and of its past and present members, from oldest to newest.
fn events(mut all: Vec<Value>, cluster: &str) -> Content {
    all.retain(|event| {
        let name = text(event, "/involvedObject/name");
        name == cluster || MemberName::is_of(cluster, name)
    });
    let time = |event: &Value| {
        let fields =
            ["/series/lastObservedTime", "/lastTimestamp", "/eventTime", "/metadata/creationTimestamp"];
        fields
            .into_iter()
            .find_map(|field| text(event, field).parse::<jiff::Timestamp>().ok())
    };
    all.sort_by_cached_key(time);
    let summary = |event: &Value| {
        json!({
            "time": time(event),
            "count": event.pointer("/series/count").or(event.get("count")),
            "kind": text(event, "/involvedObject/kind"),
            "name": text(event, "/involvedObject/name"),
            "type": text(event, "/type"),
            "reason": text(event, "/reason"),
            "message": text(event, "/message"),
        })
    };
    Content::Object(all.iter().skip(all.len().saturating_sub(EVENTS)).map(summary).collect())
}

fn text<'v>(object: &'v Value, pointer: &str) -> &'v str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}
