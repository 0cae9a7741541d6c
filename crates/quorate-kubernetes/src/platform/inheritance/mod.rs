//! Gives a cluster without members the credentials that it [inherits](quorate_backup::inheritance), before it generates any.
//!
//! Each reconcile pass gathers the facts and decides again, so the result follows the spec and the former PVCs until the
//! first member exists.

mod secrets;

use kube::ResourceExt;
use quorate_api::{BackupPolicy, BackupSource, EtcdCluster};
use quorate_backup::{
    SourceCredentials,
    format::layout::Owner,
    inheritance::{
        Credential, DataSource, Declared, Inheritance, NewCluster, Original, Provider, Row, decide,
    },
    pod::credentials::{Question, Receiver},
    timeline::Intent,
};
use quorate_plan::AwaitedCredentials;
use serde_json::json;
use tracing::info;

use self::secrets::FoundSecrets;
use super::{
    backup_query::{BackupQuery, CredentialsFetch, QueryContext},
    cluster::KubernetesPlatform,
    formed::{formed, parse_own_annotation},
    parsed::ParsedCluster,
    velero,
};
use crate::{
    cache::store::Identity,
    error::{CallError, KubernetesError},
    labels,
    render::{self, RestoreRequest},
};

const FORMER_DATA_IS_LEFT: &str = "PVCs or Pods of a former cluster with this name still exist";

/// Returns whether the cluster has yet to get its first data, or other data.
pub(super) fn awaits_data(cluster: &EtcdCluster) -> bool {
    formed(cluster).is_none() || cluster.annotations().contains_key(labels::REPLACE_DATA)
}

/// Adds what the cluster has inherited to the description of the restore that created it.
pub(super) fn with_note(message: String, parsed: &ParsedCluster) -> String {
    let is_first_data = parsed.provenance.lineage.replaces.is_none();
    match recorded_note(&parsed.cluster) {
        Some((_, (label, text))) if is_first_data => format!("{message}. {label}: {text}"),
        _ => message,
    }
}

fn recorded_note(cluster: &EtcdCluster) -> Option<(Row, (String, String))> {
    parse_own_annotation(cluster, labels::INHERITANCE)
}

/// A drill stays one when it is restored in place.
fn declared(cluster: &EtcdCluster) -> Declared {
    let requested = RestoreRequest::from_cluster(cluster).and_then(|request| request.ok()?.intent);
    let previous = formed(cluster)
        .and(render::last_restore(cluster))
        .and_then(|(_, last)| last.intent);
    let has_drill_field = render::first_data(cluster).is_some_and(|from| from.drill);

    if has_drill_field || requested.or(previous) == Some(Intent::Drill) {
        Declared::Drill
    } else if requested == Some(Intent::Successor) {
        Declared::Supersede
    } else {
        Declared::Nothing
    }
}

/// What is known without asking the backup store.
struct Facts<'a> {
    cluster: &'a EtcdCluster,
    heir: NewCluster,
    secrets: FoundSecrets,
    adopts_data: bool,
}

impl Facts<'_> {
    /// Returns whether the contents of the store can change the outcome. Otherwise a cluster whose extra Pods cannot reach
    /// the store would wait in vain.
    fn depend_on_store(&self, from: &BackupSource) -> bool {
        let existing = self.secrets.existing();
        let has_leftovers = existing.values().any(|found| matches!(found.provider, Provider::Former(_)));
        let may_set_aside = has_leftovers && !self.adopts_data;

        let policy = self.cluster.spec.backup.as_ref();
        let may_have_credentials =
            from.identity.is_some() || policy.is_some_and(BackupPolicy::includes_credentials);
        if !may_have_credentials {
            return may_set_aside && from.optional;
        }

        let mut wanted = self.heir.needs.clone();
        if formed(self.cluster).is_some() {
            // A restore in place gives the data the current password.
            wanted.remove(&Credential::Password);
        } else if wanted.is_empty() {
            wanted.insert(Credential::Password);
        }

        let is_lacking = |credential| {
            existing
                .get(credential)
                .is_none_or(|found| found.provider == Provider::ThisCluster)
        };
        may_set_aside || wanted.iter().any(is_lacking)
    }

    /// `answer` is `None` if the store was not asked.
    fn data_source(&self, answer: Option<&SourceCredentials>) -> DataSource {
        let restored = match answer {
            Some(answer) => answer.data_source(),
            None if render::first_data(self.cluster).is_none() => DataSource::Empty,
            None if self.heir.declared == Declared::Drill => {
                DataSource::Backup(Original::without_credentials(self.heir.name.clone()))
            }
            None => DataSource::Snapshot,
        };

        match restored {
            DataSource::Backup(original) if self.adopts_data => DataSource::Volumes(Some(original)),
            _ if self.adopts_data => DataSource::Volumes(None),
            restored => restored,
        }
    }
}

impl KubernetesPlatform {
    /// Returns why the cluster may not get its first members yet.
    pub(super) fn awaited_credentials(&self) -> Option<AwaitedCredentials> {
        let fetch = self.backup_credentials.lock();
        let fetch = fetch.as_ref()?;
        Some(AwaitedCredentials { reason: fetch.waiting.clone()?, is_refused: fetch.query.is_refused })
    }

    /// Takes the next step, if the cluster is about to get its first members.
    pub(super) async fn inherit_credentials(&self, asker: &QueryContext<'_>) -> Result<(), KubernetesError> {
        let cluster = asker.cluster;
        let is_needed = awaits_data(cluster) && self.objects.members().is_empty();
        let has_former_data = is_needed && formed(cluster).is_none() && self.has_former_data();

        let mut previous = self.backup_credentials.lock().take();
        let is_outdated = |fetch: &mut Box<CredentialsFetch>| {
            !is_needed || fetch.query.is_outdated(cluster) || fetch.had_former_data != has_former_data
        };
        if let Some(mut outdated) = previous.take_if(is_outdated) {
            outdated.query.delete_pod(&self.objects).await;
        }
        if !is_needed {
            return Ok(());
        }

        let mut fetch = previous.unwrap_or_else(|| {
            Box::new(CredentialsFetch {
                query: BackupQuery::new(cluster),
                receiver: Receiver::default(),
                answer: None,
                had_former_data: has_former_data,
                waiting: None,
            })
        });
        let result = Box::pin(self.decide_and_apply(&mut fetch, asker)).await;
        fetch.waiting = match &result {
            Ok(waiting) => waiting.clone(),
            Err(error) => Some(error.to_string()),
        };

        *self.backup_credentials.lock() = Some(fetch);
        result.map(drop)
    }

    /// Lets a cluster that is about to begin a migration keep the leftovers.
    pub(super) async fn inherit_for_join(&self, cluster: &EtcdCluster) -> Result<(), KubernetesError> {
        let heir = NewCluster {
            name: Owner::named(&self.qualified_name()),
            declared: Declared::Nothing,
            needs: [].into(),
        };
        let secrets = self.find_secrets(cluster).await?;
        let inheritance = decide(&heir, &DataSource::Snapshot, &secrets.existing());
        self.apply_to_secrets(cluster, &secrets, &inheritance).await
    }

    /// Returns the reason to wait, if there is one.
    async fn decide_and_apply(
        &self,
        fetch: &mut CredentialsFetch,
        asker: &QueryContext<'_>,
    ) -> Result<Option<String>, KubernetesError> {
        let QueryContext { cluster, desired, .. } = asker;
        if self.needs_version(cluster) {
            return Ok(Some(self.record_version(&mut fetch.query, asker).await));
        }
        if fetch.had_former_data && !desired.adopt {
            return Ok(Some(FORMER_DATA_IS_LEFT.to_owned()));
        }

        let facts = Facts {
            cluster,
            heir: NewCluster::new(&self.qualified_name(), declared(cluster), desired),
            secrets: self.find_secrets(cluster).await?,
            adopts_data: fetch.had_former_data,
        };
        let depends_on_store = render::first_data(cluster).is_some_and(|from| facts.depend_on_store(&from));
        if !depends_on_store {
            fetch.query.delete_pod(&self.objects).await;
        } else if let Err(reason) = read_answer(fetch, asker).await {
            return Ok(Some(reason));
        }

        let inheritance =
            decide(&facts.heir, &facts.data_source(fetch.answer.as_ref()), &facts.secrets.existing());
        if !facts.adopts_data && !inheritance.set_aside.is_empty() && self.may_have_unseen_data().await? {
            return Ok(Some(FORMER_DATA_IS_LEFT.to_owned()));
        }

        self.record_note(cluster, &inheritance).await?;
        self.apply_to_secrets(cluster, &facts.secrets, &inheritance).await?;

        if let Some(answer) = &fetch.answer
            && !inheritance.taken.is_empty()
        {
            let taken = answer.credentials().only(&inheritance.taken);
            // For example, Kubernetes may still be deleting the Secret of a former cluster.
            if let Err(error) = self.shared.certificates(cluster).import(&taken).await {
                return Ok(Some(error.to_string()));
            }
            info!(note = inheritance.note().1, "created the missing Secrets from the backup");
        }
        Ok(None)
    }

    fn qualified_name(&self) -> String {
        format!("{}/{}", self.objects.namespace, self.objects.name)
    }

    fn has_former_data(&self) -> bool {
        let objects = &self.objects;
        !objects.orphaned_members().is_empty() || objects.pvcs().iter().any(|pvc| !objects.is_vanishing(pvc))
    }

    /// Looks for data that the leftovers may belong to. The cache is not proof enough that there is none.
    async fn may_have_unseen_data(&self) -> Result<bool, CallError> {
        let objects = &self.objects;

        // Members with an emptyDir have data without a PVC.
        let pods = objects.writer.stores.pods.for_cluster(&objects.namespace, &objects.name);
        if pods.iter().any(|pod| velero::is_ownerless(pod)) {
            return Ok(true);
        }

        let names = objects
            .writer
            .pvc_names(&objects.namespace, labels::CLUSTER, &objects.name)
            .await?;
        Ok(names
            .iter()
            .any(|name| objects.pvc(name).is_none_or(|pvc| !objects.is_vanishing(&pvc))))
    }

    /// Records the decision for the `Restored` condition. Later passes see what it has changed, so the first note stays.
    async fn record_note(&self, cluster: &EtcdCluster, inheritance: &Inheritance) -> Result<(), CallError> {
        let is_recorded = recorded_note(cluster).is_some_and(|(row, _)| row == inheritance.row);
        if is_recorded || formed(cluster).is_some() || render::first_data(cluster).is_none() {
            return Ok(());
        }

        let value = format!("{}/{}", self.objects.uid, json!((inheritance.row, inheritance.note())));
        let identity = Identity::from_metadata(&cluster.metadata);
        self.objects
            .writer
            .annotate_cluster(&identity, labels::INHERITANCE, &value)
            .await
    }
}

/// Continues to read the answer, unless it is complete. Returns the reason to wait as the error.
async fn read_answer(fetch: &mut CredentialsFetch, asker: &QueryContext<'_>) -> Result<(), String> {
    let CredentialsFetch { query, receiver, answer, .. } = fetch;
    if answer.is_some() {
        return Ok(());
    }

    let message = query.ask(asker, Question::Credentials(receiver.next_part())).await?;
    *answer = receiver.receive(&message).map_err(|error| query.fail(&error))?;
    if answer.is_none() {
        return Err("reading their next part".to_owned());
    }
    Ok(())
}
