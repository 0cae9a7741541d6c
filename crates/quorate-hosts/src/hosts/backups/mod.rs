//! Backups in local mode and on hosts, on request and as `spec.backup` defines them.

mod attempts;
pub(crate) mod policy;
pub(in crate::hosts) mod secrets;

use std::sync::Arc;

use quorate_api::{BackupStore, EtcdBackupSpec};
use quorate_backup::{
    EtcdBinaries, Job, OnProgress, Outcome, check_store,
    layout::Owner,
    store::{Store, environment},
};
use quorate_engine::{Clients, observe_world};
use quorate_etcd::{MemberClient, http::Http};
use quorate_plan::{Incarnation, Policy, Report, backups::StoreCheck};

pub use self::secrets::BackupAccess;
use crate::{
    hosts::{HostsError, access::ClusterAccess},
    process::work_dir::WorkDir,
};

/// Backs up a cluster and saves the outcome for its status. Calls `warn` if the outcome cannot be saved.
///
/// The backup is compressed and encrypted as the cluster's `spec.backup` requires, whichever store it goes to.
///
/// # Errors
/// Returns an error if no backup was stored or its verification failed.
pub async fn back_up(
    cluster: &impl BackupAccess,
    spec: &EtcdBackupSpec,
    on_progress: OnProgress<'_>,
    warn: &dyn Fn(&str),
) -> Result<Outcome, HostsError> {
    let work = WorkDir::begin_when_unlocked(cluster.scratch()).await?;
    let outcome = async {
        let store = &open(&spec.store).await?.protected(cluster.protection().await?);
        let (member, client) = source(cluster, false).await?;
        // Read after the member was chosen, so that the record is not that of a cluster which a restore replaced.
        let lineage = cluster.read_stored_record().await?.lineage();
        // Look for the binaries first, so that a backup that cannot be verified fails before anything is
        // written.
        let binaries = (!spec.skip_verification).then(|| etcd_binaries(cluster, &member)).transpose()?;
        let job = Job {
            store,
            owner: Owner::named(&spec.cluster),
            programs: binaries,
            scratch: work.path(),
            keep: spec.keep.as_deref(),
        };
        job.run_with(lineage, &client, on_progress).await?.proven().map_err(HostsError::Failed)
    }
    .await;
    if let Err(error) =
        cluster.edit_backups(|file| file.note(outcome.as_ref().map_err(ToString::to_string))).await
    {
        warn(&format!("cannot save the result of this backup in the cluster status: {error}"));
    }
    outcome
}

/// Checks what a store can restore of a cluster.
///
/// # Errors
/// Returns an error if the cluster cannot be observed. A problem with the store is part of the result.
pub async fn check(cluster: &impl ClusterAccess, store: &BackupStore) -> Result<StoreCheck, HostsError> {
    let observed = cluster.observed().await?;
    let expected = observed.backups.and_then(|backups| backups.newest).map(|newest| newest.place);
    Ok(match (open(store).await, observed.record.cluster_id) {
        (Ok(store), Some(id)) => check_store(&store, &Owner::named(&observed.cluster), id, expected).await,
        (Ok(_), None) => StoreCheck::default(),
        (Err(error), _) => StoreCheck::failed(expected, &error),
    })
}

/// Returns the URL of a backup store.
///
/// # Errors
/// Returns an error if the store refers to a PVC or a Secret.
pub fn store_url(store: &BackupStore) -> Result<String, HostsError> {
    if store.claim_name.is_some() || store.secret_name.is_some() {
        let message = "PVCs and Secrets are only available on Kubernetes (-n NAMESPACE); in local mode and on \
                       hosts, use a URL or a directory and set the store's settings in the environment";
        return Err(HostsError::Refused(message.into()));
    }
    Ok(store.address(""))
}

async fn open(store: &BackupStore) -> Result<Store, HostsError> {
    Ok(Store::open_async(&store_url(store)?, environment()).await?)
}

/// Returns the member to take a backup from, or if possible the `leader`, and a client for it.
async fn source(
    cluster: &impl ClusterAccess,
    leader: bool,
) -> Result<(Incarnation, MemberClient), HostsError> {
    let observed = cluster.observed().await?;
    let (endpoints, credentials) = (observed.endpoints.clone(), observed.credentials.clone());
    let world = observe_world(observed, &mut Clients::new(Arc::default()), Policy::default(), None).await;
    let reports = world.incarnations.iter().filter_map(|member| Some((member, member.report.as_ref()?)));
    let leads = |(_, report): &(_, &Report)| leader && report.leader == Some(report.id);
    let chosen = quorate_backup::source(reports.clone().filter(leads))
        .or_else(|| quorate_backup::source(reports))
        .and_then(|member| Some((member.clone(), endpoints.get(&member.name)?.clone())));
    let (member, endpoint) = chosen.ok_or_else(|| {
        HostsError::NotFound(format!(
            "cannot back up cluster {}: no member is serving; run `quorate status` to find out why. If quorum is \
             permanently lost, see docs/troubleshooting/disaster-recovery.md",
            world.cluster
        ))
    })?;
    Ok((member, MemberClient::new(endpoint, Http::with(credentials), None)))
}

/// Returns the etcd and etcdutl binaries of the exact version that `member` runs.
fn etcd_binaries(cluster: &impl ClusterAccess, member: &Incarnation) -> Result<EtcdBinaries, HostsError> {
    EtcdBinaries::locate(&cluster.etcd(member)?).map_err(|error| {
        HostsError::Failed(format!("{error}, or skip verification with --skip-verification"))
    })
}
