//! Finds the missing objects that a member's Pod template refers to. The API server accepts such a Pod, and the kubelet
//! reports a failed mount only in Events.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{ConfigMap, Container, KeyToPath, Pod, PodSpec, Volume};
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
    fn from_pod(pod: &'p PodSpec) -> Self {
        let mut references = Self::default();
        for volume in pod.volumes.iter().flatten() {
            if let Some(claim) = &volume.persistent_volume_claim {
                references.add(Kind::PersistentVolumeClaim, &claim.claim_name, None, []);
            }
            // The kubelet ignores a volume that no container mounts.
            if is_mounted(pod, volume) {
                references.add_mounted_volume(volume);
            }
        }

        for container in containers(pod) {
            references.add_environment(container);
        }

        if has_secrets_store(pod) {
            references.0.retain(|(kind, _), _| *kind != Kind::Secret);
        }
        references
    }

    fn add_mounted_volume(&mut self, volume: &'p Volume) {
        let keys = |items: &'p Option<Vec<KeyToPath>>| items.iter().flatten().map(|item| &item.key);

        if let Some(secret) = &volume.secret
            && let Some(name) = &secret.secret_name
        {
            self.add(Kind::Secret, name, secret.optional, keys(&secret.items));
        }
        if let Some(map) = &volume.config_map {
            self.add(Kind::ConfigMap, &map.name, map.optional, keys(&map.items));
        }

        for source in volume.projected.iter().flat_map(|projected| projected.sources.iter().flatten()) {
            if let Some(secret) = &source.secret {
                self.add(Kind::Secret, &secret.name, secret.optional, keys(&secret.items));
            }
            if let Some(map) = &source.config_map {
                self.add(Kind::ConfigMap, &map.name, map.optional, keys(&map.items));
            }
        }
    }

    fn add_environment(&mut self, container: &'p Container) {
        for source in container.env_from.iter().flatten() {
            if let Some(secret) = &source.secret_ref {
                self.add(Kind::Secret, &secret.name, secret.optional, []);
            }
            if let Some(map) = &source.config_map_ref {
                self.add(Kind::ConfigMap, &map.name, map.optional, []);
            }
        }

        let variables = container.env.iter().flatten();
        for source in variables.filter_map(|variable| variable.value_from.as_ref()) {
            if let Some(secret) = &source.secret_key_ref {
                self.add(Kind::Secret, &secret.name, secret.optional, [&secret.key]);
            }
            if let Some(map) = &source.config_map_key_ref {
                self.add(Kind::ConfigMap, &map.name, map.optional, [&map.key]);
            }
        }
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

fn containers(pod: &PodSpec) -> impl Iterator<Item = &Container> {
    pod.containers.iter().chain(pod.init_containers.iter().flatten())
}

fn is_mounted(pod: &PodSpec, volume: &Volume) -> bool {
    containers(pod)
        .flat_map(|container| container.volume_mounts.iter().flatten())
        .any(|mount| mount.name == volume.name)
}

fn has_secrets_store(pod: &PodSpec) -> bool {
    pod.volumes
        .iter()
        .flatten()
        .filter_map(|volume| volume.csi.as_ref())
        .any(|csi| csi.driver == SECRETS_STORE)
}

/// Checks that the objects that a member's Pod needs exist, apart from the member's own PVC and Secret.
pub(crate) async fn check(writer: &ApiWriter, pod: &Pod) -> Result<(), KubernetesError> {
    let Some(spec) = &pod.spec else {
        return Ok(());
    };
    let Some(namespace) = pod.namespace() else {
        return Ok(());
    };

    let member = pod.name_any();
    let member_secret = labels::member_secret(&member);
    let References(mut references) = References::from_pod(spec);
    references.remove(&(Kind::PersistentVolumeClaim, member.as_str()));
    references.remove(&(Kind::Secret, member_secret.as_str()));

    for ((kind, name), required_keys) in references {
        let problem = match keys(writer, kind, &namespace, name).await {
            Ok(None) => Some("is missing".to_owned()),
            Ok(Some(keys)) => required_keys
                .iter()
                .find(|key| !keys.contains(key))
                .map(|key| format!("lacks the key {key}")),
            // The role of an earlier release does not permit reading ConfigMaps.
            Err(error) if error.is_forbidden() => None,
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
            format!("{:?}", References::from_pod(&spec).0)
        };
        assert_eq!(needed("other"), r#"{(Secret, "one"): {"j", "k"}, (ConfigMap, "two"): {}}"#);
        assert_eq!(needed(SECRETS_STORE), r#"{(ConfigMap, "two"): {}}"#);
    }
}
