//! Backups in local mode and on hosts, on request and as `spec.backup` defines them.

mod attempts;
pub(crate) mod policy;
pub(crate) mod query;
pub(crate) mod secrets;

use std::{sync::Arc, time::Duration};

use quorate_api::{BackupStore, EtcdBackupSpec, validate};
use quorate_backup::{
    BackupKind, CheckRequest, Checked, EtcdBinaries, Job, LiveCluster, OnProgress, Outcome, Periods,
    announce_and_check,
    format::layout::Owner,
    schedule::due::is_downgrading,
    store::{Store, environment},
};
use quorate_etcd::{MemberClient, http::Http};
use quorate_plan::{Member, Policy, backups::StoreCheck};
use quorate_reconciler::{Clients, observe_world};
use tokio::time::timeout;

pub use self::secrets::BackupAccess;
use crate::{
    access::{ClusterAccess, check_clock},
    error::HostsError,
    supervisor::{SupervisorError, work_dir::WorkDir},
};

/// How long a backup to another store waits for the store in `spec.backup`, which may be a hung network share.
const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

/// Who takes a backup.
#[derive(Clone, Copy)]
enum Caller {
    /// A command. Its machine, its user or its environment may be why it fails, so the status shows only a success.
    Command,
    /// The process that runs the reconciler.
    Reconciler(BackupKind),
}

/// Backs up a cluster and saves a success for its status. Calls `warn` if that cannot be saved.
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
    cluster.check_store(&spec.store).await?;
    back_up_as(cluster, spec, Caller::Command, on_progress, warn).await
}

async fn back_up_as(
    cluster: &impl BackupAccess,
    spec: &EtcdBackupSpec,
    caller: Caller,
    on_progress: OnProgress<'_>,
    warn: &dyn Fn(&str),
) -> Result<Outcome, HostsError> {
    let (kind, saves_failure) = match caller {
        Caller::Command => (BackupKind::Regular, false),
        Caller::Reconciler(kind) => (kind, true),
    };

    let is_own = !is_elsewhere(cluster, &spec.store).await;
    let scratch = if is_own {
        cluster.backup_scratch()
    } else {
        cluster.scratch()
    };
    let work = match WorkDir::begin(scratch.clone()) {
        Err(SupervisorError::AtWork(_)) => {
            on_progress("waiting for another backup or command", 0, 0);
            WorkDir::begin_when_unlocked(scratch).await?
        }
        result => result?,
    };

    let outcome = take_backup(cluster, spec, kind, &work, on_progress).await;

    if is_own && (saves_failure || outcome.is_ok()) {
        let saved = cluster
            .edit_backups(|file| file.note(outcome.as_ref().map_err(ToString::to_string)))
            .await;
        if let Err(error) = saved {
            warn(&format!("cannot save the result of this backup in the cluster status: {error}"));
        }
    }

    outcome
}

async fn take_backup(
    cluster: &impl BackupAccess,
    spec: &EtcdBackupSpec,
    kind: BackupKind,
    work: &WorkDir,
    on_progress: OnProgress<'_>,
) -> Result<Outcome, HostsError> {
    if !spec.skip_verification
        && let Some(reason) = cluster.published_status().await?.and_then(|status| status.backup_refusal())
    {
        return Err(HostsError::Failed(reason));
    }

    let store = &open_protected(cluster, &spec.store).await?;
    let Voters { first, client, others } = voters(cluster, false).await?;

    // Read after the member was chosen, so that the record is not that of a cluster which a restore replaced.
    let record = cluster.read_record().await?;
    let policy = record.spec.backup.as_ref().filter(|policy| policy.store == spec.store);
    let periods = Periods { kind, when_full: policy.and_then(|policy| policy.keep.as_deref()) };

    // Look for the binaries first, so that a backup that cannot be verified fails before anything is
    // written.
    let binaries = if spec.skip_verification {
        None
    } else {
        Some(etcd_binaries(cluster, &first)?)
    };

    let job = Job {
        store,
        owner: Owner::named(&spec.cluster),
        programs: binaries,
        scratch: work.path(),
        keep: spec.keep.as_deref(),
        periods,
    };
    let live = LiveCluster { member: &client, others: &others, provenance: record.provenance() };
    job.run(live, on_progress).await?.proven().map_err(HostsError::Failed)
}

/// Returns whether `spec.backup` names another store. The status describes only that store, which alone is checked.
async fn is_elsewhere(cluster: &impl ClusterAccess, store: &BackupStore) -> bool {
    let policy = cluster.read_record().await.ok().and_then(|record| record.spec.backup);
    let Some(policy) = policy.filter(|policy| policy.store != *store) else {
        return false;
    };

    let is_same = async {
        let requested = open(store).await.ok()?;
        let configured = open(&policy.store).await.ok()?;
        Some(requested.is_same(&configured))
    };

    // Without proof that the stores are the same, the status must not credit the configured store with the backup.
    let is_proven_same = timeout(OPEN_TIMEOUT, is_same).await == Ok(Some(true));
    !is_proven_same
}

/// Checks what a store can restore of a cluster.
///
/// # Errors
/// Returns an error if the cluster cannot be observed, or if only other machines have the store. A problem with the
/// store is part of the result.
pub async fn check(cluster: &impl ClusterAccess, store: &BackupStore) -> Result<StoreCheck, HostsError> {
    cluster.check_store(store).await?;
    let (checked, _) = check_for_repair(cluster, store).await?;
    Ok(checked.status)
}

/// Like [`check`]. Also returns whether a downgrade is in progress.
async fn check_for_repair(
    cluster: &impl ClusterAccess,
    store: &BackupStore,
) -> Result<(Checked, bool), HostsError> {
    let observed = cluster.observed().await?;
    let expected = observed.backups.and_then(|backups| backups.newest).map(|newest| newest.place);
    let record = cluster.read_record().await?;
    let version = validate::check(&record.name, &record.spec).ok().map(|desired| desired.version);

    let checked = match (open(store).await, record.record.cluster_id) {
        (Ok(store), Some(cluster_id)) => {
            let request = CheckRequest { cluster_id, provenance: record.provenance(), version, expected };
            announce_and_check(&store, &Owner::named(&observed.cluster), &request).await
        }
        (Ok(_), None) => Checked::default(),
        (Err(error), _) => StoreCheck::failed(expected, &error).into(),
    };

    let versions = observed.members.iter().map(|member| member.version);
    Ok((checked, is_downgrading(version, versions)))
}

/// Checks that this process can write the backups of the cluster `name` to a store.
pub(crate) async fn try_store(name: &str, store: &BackupStore) -> Result<(), HostsError> {
    Ok(open(store).await?.try_access(&Owner::named(name)).await?)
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

/// Returns the URL at which this machine reads a store for a cluster.
///
/// # Errors
/// Returns an error if this machine cannot use the store.
pub async fn reachable_url(cluster: &impl ClusterAccess, store: &BackupStore) -> Result<String, HostsError> {
    cluster.check_store(store).await?;
    store_url(store)
}

pub(crate) async fn open(store: &BackupStore) -> Result<Store, HostsError> {
    Ok(Store::open_async(&store_url(store)?, environment()).await?)
}

/// Opens a store for writing, with the compression and encryption that the cluster requires.
async fn open_protected(cluster: &impl BackupAccess, store: &BackupStore) -> Result<Store, HostsError> {
    let store = open(store).await?;
    Ok(store.protected(cluster.protection().await?))
}

/// The healthy voters of a cluster.
struct Voters {
    first: Member,
    client: MemberClient,
    others: Vec<MemberClient>,
}

/// Returns the healthy voters. The first is the member to take a backup from, unless `leader_first` is set.
async fn voters(cluster: &impl ClusterAccess, leader_first: bool) -> Result<Voters, HostsError> {
    let observed = cluster.observed().await?;
    let endpoints = observed.endpoints.clone();
    let credentials = observed.credentials.clone();
    let world = observe_world(observed, &mut Clients::new(Arc::default()), Policy::default(), None).await;
    check_clock(&world)?;

    let reports = world
        .members
        .iter()
        .filter_map(|member| Some((member, member.report.as_ref()?)));
    let mut voters = quorate_backup::sources(reports);
    if leader_first {
        voters.sort_by_key(|member| !is_leader(member));
    }

    let http = Http::with(credentials);
    let mut clients = voters.into_iter().filter_map(|member| {
        let endpoint = endpoints.get(&member.name)?;
        Some((member, MemberClient::new(endpoint.clone(), http.clone(), None)))
    });
    let Some((first, client)) = clients.next() else {
        return Err(HostsError::NotFound(format!(
            "cannot back up cluster {}: no member is serving; run `quorate status` to find out why. If quorum is \
             permanently lost, see docs/troubleshooting/disaster-recovery.md",
            world.cluster
        )));
    };

    Ok(Voters { first: first.clone(), client, others: clients.map(|(_, client)| client).collect() })
}

fn is_leader(member: &Member) -> bool {
    member.report.as_ref().is_some_and(|report| report.leader == Some(report.id))
}

/// Returns the etcd and etcdutl binaries of the exact version that `member` runs.
fn etcd_binaries(cluster: &impl ClusterAccess, member: &Member) -> Result<EtcdBinaries, HostsError> {
    EtcdBinaries::locate(&cluster.etcd(member)?).map_err(|error| {
        HostsError::Failed(format!("{error}, or skip verification with --skip-verification"))
    })
}
