//! Tells whose the Secrets with a cluster's credentials are, and keeps them or sets them aside.

use std::{collections::BTreeMap, iter};

use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_backup::{
    ClusterCredentials,
    inheritance::{Credential, Existing, Fingerprint, Inheritance, Provider},
    pod::FROM_BACKUP,
};
use quorate_pki::Password;
use tracing::info;

use crate::{
    cache::store::Identity,
    certificates::SecretView,
    error::{CallError, KubernetesError},
    labels,
    platform::{cluster::KubernetesPlatform, formed::formed, velero},
    render,
};

/// How many UIDs a Secret remembers of the clusters that had it.
const MAX_FORMER_CLUSTERS: usize = 8;

/// What a Secret is to a new cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Status {
    /// The cluster has generated it, or has inherited it in an earlier pass.
    Own(Provider),
    /// The cluster may inherit it.
    Unclaimed(Provider),
    /// Quorate did not create it, or something else owns it. It is never touched.
    Foreign,
}

/// The cluster that looks for Secrets.
struct Heir<'a> {
    name: &'a str,
    uid: &'a str,
    /// The UID that the cluster had when Velero backed it up, if the cluster returns from that backup.
    restored_uid: Option<&'a str>,
}

impl Heir<'_> {
    /// Returns `None` for a Secret that is being deleted with a former cluster.
    fn status(&self, secret: &Secret) -> Option<Status> {
        let label = |name| secret.labels().get(name).map(String::as_str);
        let cluster_uid = label(labels::CLUSTER_UID);
        let owner = secret.owner_references().first().map(|owner| owner.uid.as_str());
        let inherited_from = secret.annotations().get(labels::INHERITED_FROM).map(String::as_str);

        if cluster_uid == Some(self.uid) || owner == Some(self.uid) {
            return Some(Status::Own(match inherited_from {
                None => Provider::ThisCluster,
                Some(FROM_BACKUP) => Provider::User,
                Some(uids) => former(uids.split(',')),
            }));
        }
        if owner.is_some() {
            let goes_with_former_cluster = owner == cluster_uid;
            return if goes_with_former_cluster {
                None
            } else {
                Some(Status::Foreign)
            };
        }

        let provider = match cluster_uid {
            Some(FROM_BACKUP) => Provider::User,
            Some(_) if label(labels::CLUSTER) != Some(self.name) => return Some(Status::Foreign),
            Some(uid) if self.restored_uid == Some(uid) => Provider::User,
            Some(uid) => former(iter::once(uid).chain(inherited_from.unwrap_or_default().split(','))),
            None if !is_unlabeled_login(secret) => return Some(Status::Foreign),
            None if self.restored_uid.is_some() => Provider::User,
            None => Provider::Former(Vec::new()),
        };
        Some(Status::Unclaimed(provider))
    }
}

fn former<'u>(uids: impl Iterator<Item = &'u str>) -> Provider {
    let uids = uids.filter(|uid| !uid.is_empty() && *uid != FROM_BACKUP);
    Provider::Former(uids.take(MAX_FORMER_CLUSTERS).map(str::to_owned).collect())
}

/// Returns whether a Secret has the admin password that an earlier release has generated, and has not labeled.
fn is_unlabeled_login(secret: &Secret) -> bool {
    let is_by_operator = secret
        .managed_fields()
        .iter()
        .any(|entry| entry.manager.as_deref() == Some(labels::MANAGER));
    is_by_operator && secret.type_.as_deref() == Some("kubernetes.io/basic-auth")
}

fn secret_names(cluster: &str, credential: Credential) -> Vec<String> {
    match credential {
        Credential::Certificates => vec![labels::client_secret(cluster), labels::source_secret(cluster)],
        Credential::Password => vec![labels::login_secret(cluster)],
        Credential::Ca(side) => vec![labels::authority_secret(cluster, side)],
    }
}

/// A Secret with a credential. It has no `Debug`, because it holds private keys.
struct FoundSecret {
    credential: Credential,
    secret: Secret,
    status: Status,
}

impl FoundSecret {
    fn provider(&self) -> Provider {
        match &self.status {
            Status::Own(provider) | Status::Unclaimed(provider) => provider.clone(),
            Status::Foreign => Provider::User,
        }
    }

    fn fingerprint(&self) -> Fingerprint {
        let entries = SecretView::new(self.secret.clone()).held;

        let mut contents = ClusterCredentials::default();
        match self.credential {
            Credential::Certificates => {}
            Credential::Password => {
                contents.password = Password::from_login(entries.get("username"), entries.get("password"));
            }
            Credential::Ca(side) => *contents.authorities.get_mut(side) = entries,
        }
        contents.fingerprints().remove(&self.credential).unwrap_or_default()
    }
}

/// The Secrets with a cluster's credentials, in the order of [`Credential::ALL`].
pub(super) struct FoundSecrets(Vec<FoundSecret>);

impl FoundSecrets {
    /// Returns the facts for the decision. Of the two Secrets with certificates, a leftover counts.
    pub(super) fn existing(&self) -> BTreeMap<Credential, Existing> {
        let mut existing = BTreeMap::new();
        for found in &self.0 {
            let provider = found.provider();
            if matches!(provider, Provider::Former(_)) || !existing.contains_key(&found.credential) {
                existing.insert(found.credential, Existing { provider, fingerprint: found.fingerprint() });
            }
        }
        existing
    }
}

impl KubernetesPlatform {
    pub(super) async fn find_secrets(&self, cluster: &EtcdCluster) -> Result<FoundSecrets, CallError> {
        let objects = &self.objects;
        let mut heir = Heir { name: &objects.name, uid: &objects.uid, restored_uid: None };
        if velero::adopts(objects, cluster) {
            heir.restored_uid = velero::evidence::former_cluster(cluster).map(|former| former.uid);
        }

        let mut found = Vec::new();
        for credential in Credential::ALL {
            for name in secret_names(&objects.name, credential) {
                // The cache knows that a Secret is missing, but lacks the metadata of one that exists.
                if self.shared.secrets.get_recent(&objects.namespace, &name).await?.is_none() {
                    continue;
                }
                let Some(secret) = objects.writer.secret(&objects.namespace, &name).await? else {
                    continue;
                };

                let status = match heir.status(&secret) {
                    None => continue,
                    // A restore in place replaces nothing.
                    Some(Status::Own(_)) if formed(cluster).is_some() => Status::Own(Provider::User),
                    Some(Status::Unclaimed(Provider::Former(_))) if formed(cluster).is_some() => {
                        Status::Foreign
                    }
                    Some(status) => status,
                };
                found.push(FoundSecret { credential, secret, status });
            }
        }

        Ok(FoundSecrets(found))
    }

    /// Sets aside and keeps the Secrets as decided. A kept Secret gets no owner, so it outlasts a cluster that never forms.
    pub(super) async fn apply_to_secrets(
        &self,
        cluster: &EtcdCluster,
        secrets: &FoundSecrets,
        inheritance: &Inheritance,
    ) -> Result<(), KubernetesError> {
        let Inheritance { set_aside, taken, .. } = inheritance;
        if set_aside.contains(&Credential::Password) || taken.contains(&Credential::Password) {
            // A deleted Secret would be created again with the password in memory.
            *self.password.lock() = None;
        }

        let mut has_changed = false;
        for found in &secrets.0 {
            if set_aside.contains(&found.credential) && found.provider() != Provider::User {
                self.set_secret_aside(&found.secret).await?;
                has_changed = true;
            } else if let Status::Unclaimed(provider) = &found.status {
                let from = match provider {
                    Provider::Former(uids) => uids.join(","),
                    Provider::User | Provider::ThisCluster => FROM_BACKUP.to_owned(),
                };
                let identity = Identity::from_metadata(&found.secret.metadata);
                self.shared.secrets.inherit(&identity, cluster, &from).await?;
                has_changed = true;
            }
        }

        if has_changed {
            let (label, text) = inheritance.note();
            self.report("CredentialsInherited", format!("{label} {text}"));
        }
        Ok(())
    }

    /// Copies a Secret to another name, and only then deletes it.
    async fn set_secret_aside(&self, secret: &Secret) -> Result<(), KubernetesError> {
        let namespace = &self.objects.namespace;
        let copy = render::former_secret(&*self.objects.cluster()?, secret);
        let name = secret.name_any();
        let copy_name = copy.name_any();

        match self.objects.writer.secret(namespace, &copy_name).await? {
            None => drop(self.objects.writer.create_secret(&copy).await?),
            Some(stored) if stored.data == copy.data => {}
            Some(_) => return Err(KubernetesError::Foreign { kind: "Secret", name: copy_name }),
        }
        self.shared.secrets.delete(&Identity::from_metadata(&secret.metadata)).await?;

        let note = format!(
            "moved the former Secret {name} to {copy_name}; to use it again, put it back under its former name with the \
             label {}={FROM_BACKUP} before you create a cluster; to remove it, run `kubectl delete secret -n \
             {namespace} {copy_name}`",
            labels::CLUSTER_UID
        );
        self.report("CredentialsSetAside", note);
        Ok(())
    }

    fn report(&self, reason: &'static str, note: String) {
        info!("{note}");
        self.pending_events.lock().push((reason, note));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{Status::*, *};

    fn status(metadata: &Value, restored_uid: Option<&str>) -> Option<Status> {
        let secret = json!({ "metadata": metadata, "type": "kubernetes.io/basic-auth" });
        Heir { name: "demo", uid: "new", restored_uid }.status(&serde_json::from_value(secret).unwrap())
    }

    fn metadata(uid: &str, inherited_from: Option<&str>, owner: Option<&str>) -> Value {
        let owner =
            owner.map(|uid| json!([{ "apiVersion": "v1", "kind": "Any", "name": "any", "uid": uid }]));
        json!({
            "labels": { labels::CLUSTER: "demo", labels::CLUSTER_UID: uid },
            "annotations": inherited_from.map(|uids| json!({ labels::INHERITED_FROM: uids })),
            "ownerReferences": owner,
        })
    }

    #[test]
    fn only_what_quorate_made_for_another_cluster_is_a_leftover() {
        let left_by = |uids: &[&str]| former(uids.iter().copied());
        let created_by = |manager| json!({ "managedFields": [{ "manager": manager }] });
        let of_other_name = json!({ "labels": { labels::CLUSTER: "other", labels::CLUSTER_UID: "old" } });

        for (case, metadata, expected) in [
            ("generated", metadata("new", None, Some("new")), Some(Own(Provider::ThisCluster))),
            ("left", metadata("old", None, None), Some(Unclaimed(left_by(&["old"])))),
            ("left twice", metadata("old", Some("older"), None), Some(Unclaimed(left_by(&["old", "older"])))),
            ("kept", metadata("new", Some("old"), None), Some(Own(left_by(&["old"])))),
            ("taken from a backup", metadata("new", Some(""), Some("new")), Some(Own(left_by(&[])))),
            ("put back", metadata(FROM_BACKUP, Some("old"), None), Some(Unclaimed(Provider::User))),
            ("put back and kept", metadata("new", Some(FROM_BACKUP), None), Some(Own(Provider::User))),
            (
                "put back for a former cluster",
                metadata("old", Some(FROM_BACKUP), None),
                Some(Unclaimed(left_by(&["old"]))),
            ),
            ("being deleted", metadata("old", None, Some("old")), None),
            ("owned by something else", metadata("old", None, Some("tool")), Some(Foreign)),
            ("of a cluster with another name", of_other_name, Some(Foreign)),
            ("the login of an earlier release", created_by(labels::MANAGER), Some(Unclaimed(left_by(&[])))),
            ("the user's login", created_by("kubectl-create"), Some(Foreign)),
        ] {
            assert_eq!(status(&metadata, None), expected, "{case}");
        }

        assert_eq!(
            status(&metadata("old", None, None), Some("old")),
            Some(Unclaimed(Provider::User)),
            "Velero"
        );
    }
}
