//! Finds the missing objects that a member's Pod template refers to. The API server accepts such a Pod, and the kubelet
//! reports a failed mount only in Events.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{ConfigMap, KeyToPath, Pod, PodSpec};
use kube::ResourceExt;

use crate::{
    api_server::writes::{ApiWriter, SECRETS_STORE},
    error::{CallError, KubernetesError, unworkable},
    labels,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Secret,
    ConfigMap,
    PersistentVolumeClaim,
}

/// The objects without which a Pod does not start, and the keys that they must have.
#[derive(Debug, Default)]
struct References<'p>(BTreeMap<(Kind, &'p str), BTreeSet<&'p String>>);

impl<'p> References<'p> {
    fn of(pod: &'p PodSpec) -> Self {
        let mut all = Self::default();
        let keys = |items: &'p Option<Vec<KeyToPath>>| items.iter().flatten().map(|item| &item.key);
        let containers = || pod.containers.iter().chain(pod.init_containers.iter().flatten());
        for volume in pod.volumes.iter().flatten() {
            if let Some(claim) = &volume.persistent_volume_claim {
                all.add(Kind::PersistentVolumeClaim, &claim.claim_name, None, []);
            }
            // The kubelet ignores a volume that no container mounts.
            let mut mounts = containers().flat_map(|container| container.volume_mounts.iter().flatten());
            if !mounts.any(|mount| mount.name == volume.name) {
                continue;
            }
            if let Some(secret) = &volume.secret
                && let Some(name) = &secret.secret_name
            {
                all.add(Kind::Secret, name, secret.optional, keys(&secret.items));
            }
            if let Some(map) = &volume.config_map {
                all.add(Kind::ConfigMap, &map.name, map.optional, keys(&map.items));
            }
            for source in volume.projected.iter().flat_map(|projected| projected.sources.iter().flatten()) {
                if let Some(secret) = &source.secret {
                    all.add(Kind::Secret, &secret.name, secret.optional, keys(&secret.items));
                }
                if let Some(map) = &source.config_map {
                    all.add(Kind::ConfigMap, &map.name, map.optional, keys(&map.items));
                }
            }
        }
        for source in containers().flat_map(|container| container.env_from.iter().flatten()) {
            if let Some(secret) = &source.secret_ref {
                all.add(Kind::Secret, &secret.name, secret.optional, []);
            }
            if let Some(map) = &source.config_map_ref {
                all.add(Kind::ConfigMap, &map.name, map.optional, []);
            }
        }
        let variables = containers().flat_map(|container| container.env.iter().flatten());
        for source in variables.filter_map(|variable| variable.value_from.as_ref()) {
            if let Some(secret) = &source.secret_key_ref {
                all.add(Kind::Secret, &secret.name, secret.optional, [&secret.key]);
            }
            if let Some(map) = &source.config_map_key_ref {
                all.add(Kind::ConfigMap, &map.name, map.optional, [&map.key]);
            }
        }
        if pod
            .volumes
            .iter()
            .flatten()
            .filter_map(|volume| volume.csi.as_ref())
            .any(|csi| csi.driver == SECRETS_STORE)
        {
            all.0.retain(|(kind, _), _| *kind != Kind::Secret);
        }
        all
    }

    fn add(
        &mut self,
        kind: Kind,
        name: &'p str,
        optional: Option<bool>,
        keys: impl IntoIterator<Item = &'p String>,
    ) {
        if optional != Some(true) {
            self.0.entry((kind, name)).or_default().extend(keys);
        }
    }
}

/// Checks that the objects that a member's Pod needs exist, apart from the member's own PVC and Secret.
pub(crate) async fn check(writer: &ApiWriter, pod: &Pod) -> Result<(), KubernetesError> {
    let (Some(spec), Some(namespace), member) = (&pod.spec, pod.namespace(), pod.name_any()) else {
        return Ok(());
    };
    let own = [(Kind::PersistentVolumeClaim, &*member), (Kind::Secret, &*labels::member_secret(&member))];
    let References(mut all) = References::of(spec);
    all.retain(|object, _| !own.contains(object));
    for ((kind, name), needed) in all {
        let problem = match keys(writer, kind, &namespace, name).await {
            Ok(None) => Some("is missing".to_owned()),
            Ok(Some(keys)) => needed
                .iter()
                .find(|key| !keys.contains(key))
                .map(|key| format!("lacks the key {key}")),
            // The role of an earlier release does not permit reading ConfigMaps.
            Err(error) if error.forbidden() => None,
            Err(error) => return Err(error.into()),
        };
        if let Some(problem) = problem {
            let cause = format!("{kind:?} {name}, which spec.podTemplate refers to, {problem}");
            return Err(unworkable(format!("the containers of Pod {member}"), cause));
        }
    }
    Ok(())
}

/// Returns the keys of an object, or `None` if it does not exist.
async fn keys(
    writer: &ApiWriter,
    kind: Kind,
    namespace: &str,
    name: &str,
) -> Result<Option<Vec<String>>, CallError> {
    fn names<T>(entries: Option<BTreeMap<String, T>>) -> Vec<String> {
        entries.into_iter().flat_map(BTreeMap::into_keys).collect()
    }
    Ok(match kind {
        Kind::Secret => writer.secret(namespace, name).await?.map(|secret| names(secret.data)),
        Kind::ConfigMap => {
            let found = writer.get::<ConfigMap>(namespace, name).await?;
            found.map(|map| [names(map.data), names(map.binary_data)].concat())
        }
        Kind::PersistentVolumeClaim => writer.pvc(namespace, name).await?.map(|_| Vec::new()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_keeps_a_pod_from_starting_is_needed() {
        let needed = |driver: &str| {
            let spec = "
                containers:
                - name: etcd
                  volumeMounts: [{name: a, mountPath: /a}, {name: b, mountPath: /b}]
                  envFrom: [{secretRef: {name: optional, optional: true}}]
                initContainers: [{name: init, env: [{name: A, valueFrom: {secretKeyRef: {name: one, key: k}}}]}]
                volumes:
                - {name: a, secret: {secretName: one, items: [{key: j, path: j}]}}
                - {name: b, projected: {sources: [{configMap: {name: two}}]}}
                - {name: c, configMap: {name: unmounted}}
                - {name: d, csi: {driver: DRIVER}}";
            let spec = quorate_util::yaml::from_str(&spec.replace("DRIVER", driver)).unwrap();
            format!("{:?}", References::of(&spec).0)
        };
        assert_eq!(needed("other"), r#"{(Secret, "one"): {"j", "k"}, (ConfigMap, "two"): {}}"#);
        assert_eq!(needed(SECRETS_STORE), r#"{(ConfigMap, "two"): {}}"#);
    }
}
