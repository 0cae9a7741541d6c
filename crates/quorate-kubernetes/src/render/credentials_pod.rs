//! Renders the Pod that reads the credentials or the revision of the backup that a new cluster starts from.

use k8s_openapi::api::core::v1::Pod;
use quorate_api::EtcdMember;
use quorate_backup::pod::credentials::{Question, Request};
use serde_json::{Map, Value, json};

use super::{RenderContext, StoreTask, literal, merge, reserved, restore, store_pod, template};
use crate::labels;

/// Renders the Pod for a cluster whose first member is going to be `member`. Also returns the template that the Pod
/// includes.
///
/// # Errors
/// Returns a message if the member's restore request or its Pod template is invalid.
pub(crate) fn credentials_pod(
    member: &EtcdMember,
    question: Question,
    context: &RenderContext,
) -> Result<(Pod, Value), String> {
    let no_source = || "the cluster does not start from a backup".to_owned();
    let from = member.spec.restores.as_ref().ok_or_else(no_source)?;
    let selection = restore::selection(member)?.ok_or_else(no_source)?;
    let source = restore::source(member).ok_or_else(no_source)?;

    let request = json!(Request { source, selection, question });
    let arguments = ["backup".to_owned(), "send-credentials".to_owned(), format!("--request={request}")];
    let task = StoreTask::Run {
        verb: labels::CREDENTIALS_TASK,
        arguments: &arguments,
        identity: from.identity.as_ref(),
        status: None,
    };

    let template = store_access(member);
    let pod = store_pod(task, &from.store, Some(&template), &[member], context).ok_or_else(no_source)?;
    Ok((pod.map_err(|error| error.to_string())?, template))
}

/// Returns the parts of a member's Pod that may be needed to reach the store, or to be admitted to the namespace, as
/// the template of a backup Pod. This includes the priority, because the cluster cannot start without this Pod.
fn store_access(member: &EtcdMember) -> Value {
    let member_template = match &member.spec.pod_template {
        Some(template) => reserved::strip_pod(template).0,
        None => Value::Null,
    };

    let etcd = template::container(Some(&member_template), "containers", labels::CONTAINER);
    let mut container =
        pick_fields(etcd, &["env", "envFrom", "resources", "securityContext", "volumeMounts"]);
    container.insert("name".into(), labels::BACKUP_CONTAINER.into());

    let mut spec = pick_fields(
        member_template.get("spec"),
        &["dnsConfig", "dnsPolicy", "hostAliases", "priorityClassName", "volumes"],
    );
    spec.insert("containers".into(), json!([container]));

    let variables = member.spec.options.extra_env.iter();
    let env: Vec<_> = variables
        .map(|(name, value)| json!({"name": name, "value": literal(value)}))
        .collect();
    let mut template = json!({"spec": {"containers": [{"name": labels::BACKUP_CONTAINER, "env": env}]}});

    let metadata = pick_fields(member_template.get("metadata"), &["annotations", "labels"]);
    merge::merge(&mut template, &json!({"metadata": metadata, "spec": spec}));
    template
}

fn pick_fields(object: Option<&Value>, names: &[&str]) -> Map<String, Value> {
    names
        .iter()
        .filter_map(|name| Some(((*name).to_owned(), object?.get(name)?.clone())))
        .collect()
}
