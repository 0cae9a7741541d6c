//! The spec in effect: the EtcdCluster's spec without its invalid parts, so that a mistake in one part never stops
//! the repair of members.
//!
//! The API server rejects most invalid specs, but its rules cannot check everything. What remains is handled by
//! section:
//!
//! * `backup` and `services` are optional. The planner never sees them, and their own code refuses what is invalid.
//! * If the member template is invalid, a formed cluster keeps the settings of its members, also for new members.
//! * `bootstrap` has no effect on a formed cluster. Until then, an invalid source stops the bootstrap.
//! * Nothing is assumed in place of any other section, such as `tls` or `auth`. The reconcile pass fails, while
//!   Pods are still recreated and stay in the Service.

use std::sync::Arc;

use quorate_api::{Bootstrap, EtcdCluster, EtcdClusterSpec, EtcdMember, PinnedDefaults, added, validate};
use quorate_plan::EtcdOptions;

use super::formed::{formed, record};
use crate::{api_server::cluster::ClusterObjects, error::KubernetesError, render};

/// An EtcdCluster with the spec that is in effect.
pub(crate) struct Effective {
    /// The EtcdCluster that members are rendered from.
    pub cluster: Arc<EtcdCluster>,
    /// The added fields of the spec.
    pub added: added::ClusterSpec,
    /// One message for each part of the user's spec that is not applied.
    pub not_applied: Vec<String>,
    /// The etcd options of the members, if they stay in effect because the member template is invalid.
    pub retained_options: Option<EtcdOptions>,
}

impl Effective {
    /// Returns the cached EtcdCluster with the spec that is in effect.
    pub fn of(objects: &ClusterObjects) -> Result<Self, KubernetesError> {
        let (cluster, added) = (objects.cluster()?, objects.added().spec);
        let model = formed(&cluster).and_then(|_| {
            let is_ready = |name: &str| objects.pod(name).is_some_and(|pod| pod.ready.is);
            let members = objects.members().into_iter().filter(|member| member.votes());
            // A new member gets the lowest version, and a ready Pod proves that its template works.
            members.min_by_key(|member| {
                (member.object.spec.version, !is_ready(&member.identity.name), member.object.spec.serial)
            })
        });
        let core = core_spec(objects, &cluster);
        Ok(Self::isolating(cluster, added, &core, model.as_ref().map(|member| &member.object)))
    }

    /// Replaces the invalid sections of `cluster`. `model` is the member whose settings stand in for the member
    /// template, once the cluster has formed.
    fn isolating(
        mut cluster: Arc<EtcdCluster>,
        added: added::ClusterSpec,
        core: &EtcdClusterSpec,
        model: Option<&EtcdMember>,
    ) -> Self {
        let mut not_applied = render::not_applied(&cluster.spec);
        let Some(model) = model else { return Self { cluster, added, not_applied, retained_options: None } };
        let mut holds = core.pod_template.as_ref().is_some_and(|template| render::check(template).is_err());
        for problem in validate::check(&model.spec.cluster, core).err().unwrap_or_default() {
            match problem.field.split('.').nth(1) {
                Some("version" | "image" | "imagePullPolicy" | "etcd" | "podTemplate") => holds = true,
                Some("bootstrap") => {
                    let token = core.token().map(str::to_owned);
                    Arc::make_mut(&mut cluster).spec.bootstrap =
                        Some(Bootstrap { token, ..Bootstrap::default() });
                }
                _ => continue,
            }
            not_applied.push(problem.to_string());
        }
        if holds {
            let (spec, applied) = (&mut Arc::make_mut(&mut cluster).spec, &model.spec);
            spec.version = Some(applied.version.to_string());
            spec.image = Some(applied.image.clone());
            spec.image_pull_policy.clone_from(&applied.image_pull_policy);
            spec.pod_template.clone_from(&applied.pod_template);
            spec.etcd = None;
        }
        Self {
            cluster,
            added,
            not_applied,
            retained_options: holds.then(|| model.spec.options.clone().split_server_only().0),
        }
    }
}

/// Returns the spec without its optional sections, and with the omitted settings that the cluster keeps.
pub(super) fn core_spec(objects: &ClusterObjects, cluster: &EtcdCluster) -> EtcdClusterSpec {
    let pinned = pinned_defaults(objects).unwrap_or_else(|| {
        record(cluster).join().map_or_else(PinnedDefaults::of_new_cluster, PinnedDefaults::of_join)
    });
    EtcdClusterSpec { backup: None, services: None, ..cluster.spec.completed(pinned) }
}

/// Returns the problems with added fields that do not affect the members, which the code for those fields must refuse.
///
/// # Errors
/// Returns an error if any other added field is invalid.
pub(super) fn check_added_fields(
    objects: &ClusterObjects,
    Effective { cluster, added, .. }: &Effective,
) -> Result<Vec<String>, KubernetesError> {
    let check = |problem: validate::Problem| match problem.field.split('.').nth(1) {
        Some("backup" | "drainPolicy" | "services") => Ok(problem.to_string()),
        Some("bootstrap") if formed(cluster).is_some() => Ok(problem.to_string()),
        _ => Err(KubernetesError::Refused { name: objects.name.clone(), why: problem.to_string() }),
    };
    validate::added::check_cluster(&cluster.spec, added).into_iter().map(check).collect()
}

/// Returns the members' current values for the settings that a spec may omit. The newest version is used,
/// because only some members run it during an upgrade.
fn pinned_defaults(objects: &ClusterObjects) -> Option<PinnedDefaults> {
    let members = objects.members();
    let of_members = members.iter().map(|member| member.object.spec.version);
    // A PVC records its version even after the member's other objects are gone.
    let pvcs = objects.pvcs();
    let owned = pvcs.iter().filter(|pvc| pvc.cluster_uid.as_ref() == Some(&objects.uid));
    let version = of_members.chain(owned.filter_map(|pvc| pvc.version.as_ref()?.parse().ok())).max()?;
    let oldest = members.iter().min_by_key(|member| member.object.spec.serial);
    Some(PinnedDefaults::of_members(
        version,
        &oldest.map(|member| member.object.spec.options.clone()).unwrap_or_default(),
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns the spec in effect, as JSON, and whether rolling updates are held.
    fn in_effect(spec: Value, is_formed: bool) -> (Value, bool) {
        let cluster: EtcdCluster = serde_json::from_value(json!({ "metadata": {}, "spec": spec })).unwrap();
        let member = json!({
            "cluster": "demo", "clusterUid": "c", "serial": 1, "version": "3.5.35", "image": "etcd",
            "podTemplate": { "spec": { "priorityClassName": "high" } },
        });
        let model = EtcdMember::new("demo-a", serde_json::from_value(member).unwrap());
        let core = cluster.spec.completed(PinnedDefaults::of_members("3.5.35", &EtcdOptions::default()));
        let effective =
            Effective::isolating(Arc::new(cluster), Default::default(), &core, is_formed.then_some(&model));
        let is_changed = json!(effective.cluster.spec) != spec;
        assert!(!is_changed || !effective.not_applied.is_empty(), "{spec} was replaced silently");
        (json!(effective.cluster.spec), effective.retained_options.is_some())
    }

    #[test]
    fn an_invalid_member_template_falls_back_to_the_settings_of_the_members() {
        let applied = json!({
            "size": 5, "version": "3.5.35", "image": "etcd", "podTemplate": { "spec": { "priorityClassName": "high" } },
        });
        for spec in [
            json!({ "size": 5, "podTemplate": { "spec": { "nodeSelektor": {} } } }),
            json!({ "size": 5, "version": "3.6.16", "etcd": { "heartbeatInterval": 900 } }),
            json!({ "size": 5, "image": "two words" }),
        ] {
            assert_eq!(in_effect(spec.clone(), true), (applied.clone(), true));
            assert_eq!(
                in_effect(spec.clone(), false),
                (spec, false),
                "a new cluster has no settings to keep"
            );
        }
    }

    #[test]
    fn an_invalid_bootstrap_source_is_ignored_only_once_the_cluster_has_formed() {
        let from = json!({ "store": { "url": "s3://a" }, "at": "2026-02-31T00:00:00Z" });
        let spec = json!({ "size": 3, "bootstrap": { "token": "t", "from": from } });
        assert_eq!(
            in_effect(spec.clone(), true),
            (json!({ "size": 3, "bootstrap": { "token": "t" } }), false)
        );
        assert_eq!(in_effect(spec.clone(), false), (spec, false));
    }

    #[test]
    fn invalid_security_settings_have_no_fallback() {
        for section in
            [json!({ "tls": { "peer": { "mode": "Secret" } } }), json!({ "auth": { "mode": "On" } })]
        {
            let mut spec = section;
            spec["size"] = json!(3);
            assert_eq!(in_effect(spec.clone(), true), (spec, false));
        }
    }
}
