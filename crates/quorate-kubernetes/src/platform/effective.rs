//! The spec in effect: the EtcdCluster's spec without its invalid parts, so that a mistake in one part never stops
//! the repair of members.
//!
//! The API server rejects most invalid specs, but its rules cannot check everything. What remains is handled by
//! section:
//!
//! * `backup`, `services` and `drainPolicy` are optional. The planner never sees them, and their own code refuses what
//!   is invalid.
//! * If the member template is invalid, the planner rejects it, and keeps the known-good configuration.
//! * `bootstrap` has no effect on a formed cluster. Until then, an invalid source stops the bootstrap.
//! * Nothing is assumed in place of any other section, such as `tls` or `auth`. The reconcile pass fails, while
//!   Pods are still recreated and stay in the Service.

use std::sync::Arc;

use kube::ResourceExt;
use quorate_api::{Bootstrap, EtcdCluster, EtcdClusterSpec, PinnedDefaults, known_good_defaults, validate};
use quorate_plan::version::Minor;

use super::formed::{formed, parse_own_annotation, record};
use crate::{api_server::cluster::ClusterObjects, error::KubernetesError, labels, render};

/// An EtcdCluster with the spec that is in effect.
pub(crate) struct EffectiveCluster {
    /// The EtcdCluster.
    pub cluster: Arc<EtcdCluster>,
    /// One message for each part of the user's spec that is not applied.
    pub not_applied: Vec<String>,
    /// Whether the version, the image, the etcd options or the Pod template of a formed cluster are invalid.
    pub has_invalid_configuration: bool,
}

impl EffectiveCluster {
    /// Returns the cached EtcdCluster with the spec that is in effect.
    pub(crate) fn from_cache(objects: &ClusterObjects) -> Result<Self, KubernetesError> {
        let cluster = objects.cluster()?;
        let core = core_spec(objects, &cluster);
        let is_formed = formed(&cluster).is_some();
        Ok(Self::isolating(cluster, &core, is_formed))
    }

    /// Sets the invalid sections of `cluster` aside, once the cluster has formed.
    fn isolating(mut cluster: Arc<EtcdCluster>, core: &EtcdClusterSpec, is_formed: bool) -> Self {
        let mut not_applied = render::not_applied(&cluster.spec);
        not_applied.extend(invalid_policies(&cluster));
        if !is_formed {
            return Self { cluster, not_applied, has_invalid_configuration: false };
        }

        let mut has_invalid_configuration = core
            .pod_template
            .as_ref()
            .is_some_and(|template| render::check(template).is_err());
        for problem in validate::check(&cluster.name_any(), core).err().unwrap_or_default() {
            match problem.field.split('.').nth(1) {
                Some("version" | "image" | "imagePullPolicy" | "etcd" | "podTemplate") => {
                    has_invalid_configuration = true;
                }
                Some("bootstrap") => {
                    let token = core.token().map(str::to_owned);
                    Arc::make_mut(&mut cluster).spec.bootstrap =
                        Some(Bootstrap { token, ..Bootstrap::default() });
                }
                _ => continue,
            }
            not_applied.push(problem.to_string());
        }

        Self { cluster, not_applied, has_invalid_configuration }
    }

    /// Returns the [core spec](core_spec) without an invalid configuration, so that the rest can be validated.
    pub(crate) fn valid_spec(&self, objects: &ClusterObjects) -> EtcdClusterSpec {
        if !self.has_invalid_configuration {
            return core_spec(objects, &self.cluster);
        }

        let mut cluster = EtcdCluster::clone(&self.cluster);
        cluster.spec = EtcdClusterSpec {
            version: None,
            image: None,
            image_pull_policy: None,
            etcd: None,
            pod_template: None,
            ..cluster.spec
        };
        core_spec(objects, &cluster)
    }
}

/// Describes an invalid `drainPolicy`, which acts as `Evict`, and invalid `extraBackups`, with which none are taken.
fn invalid_policies(cluster: &EtcdCluster) -> Vec<String> {
    let problems = validate::check(&cluster.name_any(), &cluster.spec).err().unwrap_or_default();
    problems
        .iter()
        .filter(|problem| {
            problem.field == "spec.drainPolicy" || problem.field.starts_with("spec.backup.extraBackups.")
        })
        .map(ToString::to_string)
        .collect()
}

/// Returns the spec without its optional sections, and with the omitted settings that the cluster keeps.
pub(super) fn core_spec(objects: &ClusterObjects, cluster: &EtcdCluster) -> EtcdClusterSpec {
    let pinned = pinned_defaults(objects, cluster).unwrap_or_else(|| {
        record(cluster)
            .join()
            .map_or_else(|| new_cluster_defaults(cluster), PinnedDefaults::from_join)
    });
    EtcdClusterSpec { backup: None, services: None, drain_policy: None, ..cluster.spec.completed(pinned) }
}

/// Returns the defaults of a new cluster, with the version of its backup if the default version cannot read that.
fn new_cluster_defaults(cluster: &EtcdCluster) -> PinnedDefaults {
    let mut defaults = PinnedDefaults::for_new_cluster();
    if let Some(version) = parse_own_annotation::<String>(cluster, labels::BACKUP_VERSION)
        && Minor::from_version(&version) > Minor::from_version(&defaults.version)
    {
        defaults.version = version;
    }
    defaults
}

/// Returns the members' values for the settings that a spec may omit. If no voter has the known-good values, the newest
/// version is used, because it may have converted the data.
fn pinned_defaults(objects: &ClusterObjects, cluster: &EtcdCluster) -> Option<PinnedDefaults> {
    let members = objects.members();

    let configurations = parse_own_annotation(cluster, labels::CONFIGURATIONS).unwrap_or_default();
    let of_voters = members
        .iter()
        .filter(|member| member.votes())
        .map(|member| PinnedDefaults::from_members(member.object.spec.version, &member.object.spec.options));
    if let Some(defaults) = known_good_defaults(&configurations, of_voters) {
        return Some(defaults);
    }

    let member_versions = members.iter().map(|member| member.object.spec.version);

    // A PVC records its version even after the member's other objects are gone.
    let pvcs = objects.pvcs();
    let pvc_versions = pvcs
        .iter()
        .filter(|pvc| pvc.cluster_uid.as_ref() == Some(&objects.uid))
        .filter_map(|pvc| pvc.version.as_ref()?.parse().ok());
    let version = member_versions.chain(pvc_versions).max()?;

    let oldest = members.iter().min_by_key(|member| member.object.spec.serial);
    let options = oldest.map(|member| member.object.spec.options.clone()).unwrap_or_default();
    Some(PinnedDefaults::from_members(version, &options))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns the spec in effect, as JSON, and whether its configuration is invalid.
    fn in_effect(spec: Value, is_formed: bool) -> (Value, bool) {
        let cluster: EtcdCluster =
            serde_json::from_value(json!({ "metadata": { "name": "demo" }, "spec": spec })).unwrap();
        let core = cluster
            .spec
            .completed(PinnedDefaults::from_members("3.5.35", &Default::default()));
        let effective = EffectiveCluster::isolating(Arc::new(cluster), &core, is_formed);
        let is_changed = json!(effective.cluster.spec) != spec;
        assert!(!is_changed || !effective.not_applied.is_empty(), "{spec} was replaced silently");
        (json!(effective.cluster.spec), effective.has_invalid_configuration)
    }

    #[test]
    fn an_invalid_configuration_is_left_to_the_planner() {
        for spec in [
            json!({ "size": 5, "podTemplate": { "spec": { "nodeSelektor": {} } } }),
            json!({ "size": 5, "version": "3.6.16", "etcd": { "heartbeatInterval": 900 } }),
            json!({ "size": 5, "image": "two words" }),
        ] {
            assert_eq!(in_effect(spec.clone(), true), (spec.clone(), true));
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
