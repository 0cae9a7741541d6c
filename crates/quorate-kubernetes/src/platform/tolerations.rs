//! Keeps Kubernetes from evicting a member that cannot move to another node.
//!
//! By default, a Pod is evicted five minutes after its node stops responding. That gains nothing for a member on a
//! local volume, and destroys the data of a member on an emptyDir. If several nodes only lost the API server, their
//! kubelets would stop a healthy quorum on reconnecting.
//!
//! Karpenter ignores the node affinity of local volumes when it consolidates nodes, so it must not evict such a member
//! either.
//!
//! Whether a volume is local is known only after the Pod is scheduled, so the running Pod is changed, which needs no
//! restart.

use std::collections::BTreeSet;

use kube::ResourceExt;
use serde_json::{Value, json};
use tracing::{info, warn};

use super::cluster::KubernetesPlatform;
use crate::{
    cache::{
        cached::{MemberView, PodView},
        partial_types::Pod,
    },
    error::CallError,
    labels::DO_NOT_DISRUPT,
};

/// The taints that Kubernetes puts on a node that is unreachable or not ready.
const TAINTS: [&str; 2] = ["node.kubernetes.io/unreachable", "node.kubernetes.io/not-ready"];

impl KubernetesPlatform {
    /// Removes the time limit from the tolerations of members that cannot move. A failure only leaves the default
    /// in place, so it does not fail the pass.
    pub(super) async fn ensure_tolerations(&self) {
        let mut examined = BTreeSet::new();
        for member in self.objects.members() {
            let Some(pod) = self.objects.pod(&member.identity.name) else {
                continue;
            };
            let is_owned = pod.owner.as_ref() == Some(&member.identity.uid);
            if !is_owned || pod.address.is_none() || pod.identity.deleting {
                continue;
            }

            let was_examined = self.examined_pods.lock().contains(&pod.identity.uid);
            if !was_examined {
                match Box::pin(self.protect_from_eviction(&member, &pod)).await {
                    Err(error) if !error.is_refusal() || error.not_found() => continue,
                    Err(error) => {
                        warn!(member = pod.identity.name, %error, "cannot protect the member from eviction");
                    }
                    Ok(()) => {}
                }
            }
            examined.insert(pod.identity.uid.clone());
        }

        *self.examined_pods.lock() = examined;
    }

    async fn protect_from_eviction(&self, member: &MemberView, pod: &PodView) -> Result<(), CallError> {
        let writer = &self.objects.writer;
        let spec = &member.object.spec;
        let name = &pod.identity.name;

        let is_pinned = match self.objects.pvc(name) {
            Some(pvc) => super::volumes::is_local(writer, &pvc).await?,
            None => spec.storage.as_ref().is_some_and(|storage| storage.empty_dir.is_some()),
        };
        if !is_pinned {
            return Ok(());
        }

        let Some(current) = writer.pod(&pod.identity.namespace, name).await? else {
            return Ok(());
        };
        let chosen = spec
            .pod_template
            .as_ref()
            .and_then(|template| template.pointer("/spec/tolerations")?.as_array());
        let desired = without_time_limits(&current.spec.tolerations, chosen.map_or(&[], Vec::as_slice));
        let disruption = current.annotations().get(DO_NOT_DISRUPT);

        if desired != current.spec.tolerations || disruption.is_none() {
            let annotations = json!({ DO_NOT_DISRUPT: disruption.map_or("true", String::as_str) });
            let change =
                json!({ "metadata": { "annotations": annotations }, "spec": { "tolerations": desired } });
            writer.change::<Pod>(&pod.identity, change).await?;
            info!(member = name, "member cannot move, so its Pod is now protected from eviction");
        }
        Ok(())
    }
}

/// Returns a Pod's tolerations with no time limit for [`TAINTS`], except where the Pod template has `chosen` one.
///
/// Appending a toleration would not do, because Kubernetes applies the first that matches.
fn without_time_limits(current: &[Value], chosen: &[Value]) -> Vec<Value> {
    let mut tolerations = current.to_vec();
    for taint in TAINTS {
        // A toleration without a key matches every taint.
        let is_chosen = chosen.iter().map(toleration_key).any(|key| key == taint || key.is_empty());
        if is_chosen {
            continue;
        }

        let existing = tolerations.iter_mut().find(|toleration| toleration_key(toleration) == taint);
        match existing.and_then(Value::as_object_mut) {
            Some(fields) => _ = fields.remove("tolerationSeconds"),
            None => tolerations.push(json!({ "key": taint, "operator": "Exists", "effect": "NoExecute" })),
        }
    }

    tolerations
}

fn toleration_key(toleration: &Value) -> &str {
    toleration.get("key").and_then(Value::as_str).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_limit_is_removed_and_a_chosen_limit_is_kept() {
        let forever = TAINTS.map(|key| json!({ "key": key, "operator": "Exists", "effect": "NoExecute" }));
        let limited = TAINTS
            .map(|key| json!({ "key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300 }));
        assert_eq!(without_time_limits(&limited, &[]), forever);
        assert_eq!(without_time_limits(&forever, &[]), forever);
        assert_eq!(
            without_time_limits(&[], &[]),
            forever,
            "the admission plugin that adds the defaults may be disabled"
        );
        assert_eq!(without_time_limits(&limited, &limited[..1]), [limited[0].clone(), forever[1].clone()]);
        let any = [json!({ "operator": "Exists", "tolerationSeconds": 30 })];
        assert_eq!(without_time_limits(&any, &any), any);
    }
}
