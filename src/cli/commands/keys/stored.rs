//! Reads the keys of a past state from a backup store, through a private etcd. This runs in the command in local mode
//! and on hosts, and in a Pod on Kubernetes.

use std::{path::PathBuf, pin::pin, time::Duration};

use futures::{
    FutureExt, StreamExt, TryStreamExt,
    future::ready,
    stream::{self, LocalBoxStream},
};
use quorate_api::BackupSource;
use quorate_backup::{
    EtcdBinaries, Origin, PastState,
    format::layout::RecoveryTarget,
    meant_timeline, newest_timeline, pod, progress_text,
    store::Store,
    timeline::{Refusal, check_version},
};
use quorate_keys::{
    Members, pages,
    transfer::{Loaded, Message},
};
use quorate_member::binary::{version_in, version_line};
use quorate_plan::ClusterId;
use serde::{Deserialize, Serialize};
use tokio::{
    sync::mpsc::{self, Sender},
    task::spawn_blocking,
    time::timeout,
};

use crate::cli::{
    commands::backup::restore::{request, select},
    ui::exit::CommandError,
};

/// How long a command waits for a store that it may not need.
const OPTIONAL_STORE_TIMEOUT: Duration = Duration::from_secs(5);

/// The history that the user's revisions belong to. The same number means other data in another history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum History {
    /// The running cluster's, whose ID the user gave.
    Own,
    /// The running cluster's, unless the store shows that another history could be meant.
    Unnamed,
    /// The history in the store that the user named, which may be the running cluster's.
    OfStore,
    /// Like [`Self::OfStore`], but the running cluster's if that store is a single snapshot.
    OfStoreOrSnapshot,
    /// The cluster or the timeline that the user named.
    #[default]
    Named,
}

impl History {
    /// Returns the history that the flags select.
    pub(super) fn from_flags(names_history: bool, cluster_id: Option<ClusterId>, names_store: bool) -> Self {
        if names_history {
            Self::Named
        } else if cluster_id.is_some() {
            Self::Own
        } else if names_store {
            Self::OfStore
        } else {
            Self::Unnamed
        }
    }
}

/// The keys to read from a store. A Pod receives this as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Query {
    pub source: BackupSource,
    /// The running cluster's name in the store.
    #[serde(rename = "own")]
    pub own_cluster: String,
    /// The running cluster's ID, which selects its timeline.
    pub cluster_id: ClusterId,
    /// Whether to send [`Message::Own`] if it applies.
    pub find_own: bool,
    /// Which history a revision in `source` belongs to.
    #[serde(default)]
    pub history: History,
    /// Whether the running cluster's history has a revision with the number in `source`.
    #[serde(default)]
    pub is_retained: bool,
    pub prefix: Vec<u8>,
}

/// The messages of a state that is being read. Dropping the stream ends the work.
pub(crate) type Messages<'a> = LocalBoxStream<'a, Result<Message, CommandError>>;

/// What a private etcd needs.
pub(super) struct ScratchEtcd<Guard> {
    pub binaries: EtcdBinaries,
    pub scratch: PathBuf,
    /// Kept until the etcd has been stopped.
    pub guard: Guard,
}

/// Reads a state while the returned stream is polled. `scratch_etcd` is awaited only once the state has been found, and
/// `check_store` only once the store is needed.
pub(super) fn messages<'a, Guard: 'a>(
    query: Query,
    check_store: impl Future<Output = Result<(), CommandError>> + 'a,
    scratch_etcd: impl Future<Output = Result<ScratchEtcd<Guard>, CommandError>> + 'a,
) -> Messages<'a> {
    let (sender, mut receiver) = mpsc::channel(2);
    let producer = async move {
        if let Err(error) = Box::pin(produce(&query, check_store, scratch_etcd, &sender)).await {
            let _ = sender.send(Err(error)).await;
        }
    };

    let received = stream::poll_fn(move |context| receiver.poll_recv(context));
    stream::select(received, producer.into_stream().filter_map(|()| ready(None))).boxed_local()
}

async fn produce<Guard>(
    query: &Query,
    check_store: impl Future<Output = Result<(), CommandError>>,
    scratch_etcd: impl Future<Output = Result<ScratchEtcd<Guard>, CommandError>>,
    sender: &Sender<Result<Message, CommandError>>,
) -> Result<(), CommandError> {
    // The receiver is dropped only together with this future.
    let send = async |message| _ = sender.send(Ok(message)).await;
    if let Some(revision) = requested_own_revision(query).await? {
        send(Message::Own(revision)).await;
    }

    check_store.await?;
    let origin = select(&query.source, &query.own_cluster, None, (Some(query.cluster_id), None)).await?;
    let origin = origin.ok_or_else(|| CommandError::failed("no backups found"))?;
    if query.find_own
        && let Some(revision) = own_revision(&origin, query.cluster_id).await?
    {
        send(Message::Own(revision)).await;
    }

    let ScratchEtcd { binaries, scratch, guard: _guard } = scratch_etcd.await?;
    check_readable(&origin, binaries.etcd.clone()).await?;

    let on_progress =
        |stage, done, total| _ = sender.try_send(Ok(Message::Progress(progress_text(stage, done, total))));
    let state = PastState::open(&origin, &binaries, &scratch, &on_progress).await?;
    send(Message::Loaded(Loaded { revision: state.revision(), source: origin.to_string() })).await;

    let members = Members::connect(vec![state.client().clone()]).await?;
    let mut pages = pin!(pages(&members, &query.prefix, 0));
    while let Some(page) = pages.try_next().await? {
        send(Message::Page(page)).await;
    }
    Ok(())
}

/// Refuses a backup that is too new for `etcd`, as after a downgrade, before it is downloaded.
async fn check_readable(origin: &Origin, etcd: PathBuf) -> Result<(), CommandError> {
    let Origin::Backup(_, found, _) = origin else {
        return Ok(());
    };

    let version = spawn_blocking(move || version_in(&version_line(&etcd, "--version").ok()?)?.parse().ok());
    // Without a version, the check of the downloaded file decides.
    let Ok(Some(version)) = version.await else {
        return Ok(());
    };

    check_version(&found.manifest.etcd_version, version)
        .map_err(|refusal| CommandError::refused(&[refusal.to_string()]))
}

/// Returns the requested revision, if it belongs to the running cluster. Refuses if two histories could be meant.
async fn requested_own_revision(query: &Query) -> Result<Option<i64>, CommandError> {
    let (source, mut selection) =
        request(&query.source, &query.own_cluster, None, (Some(query.cluster_id), None))?;
    // In a shared store, the history of a cluster with another name is not meant.
    if query.history == History::Unnamed {
        selection.optional = true;
    }
    let Some(RecoveryTarget::Revision(revision)) = source.at else {
        return Ok(None);
    };

    let lookup = async {
        let store = Store::open_async(&source.url, pod::settings().ok()?).await.ok()?;
        meant_timeline(&store, &source, &selection).await.ok()
    };
    let timeline = match query.history {
        History::Own | History::Named => return Ok(None),
        History::OfStore | History::OfStoreOrSnapshot => lookup.await,
        // An undo from etcd's history must work while the store is down.
        History::Unnamed => timeout(OPTIONAL_STORE_TIMEOUT, lookup).await.ok().flatten(),
    };

    match timeline {
        Some(Err(refusal @ Refusal::Ambiguous(_))) => Err(CommandError::refused(&[format!(
            "{}: {refusal}; for a revision of the running cluster, pass --cluster-id {}",
            source.url, query.cluster_id
        )])),
        Some(Ok(timeline)) if timeline.cluster_id == query.cluster_id => Ok(Some(revision)),
        Some(Ok(other)) if query.history == History::Unnamed && query.is_retained => {
            Err(CommandError::refused(&[format!(
                "{}: the store has only the history of another cluster with this name; pass --timeline {other} for that \
                 history, or --cluster-id {} for the running cluster",
                source.url, query.cluster_id
            )]))
        }
        Some(Ok(_)) if query.history == History::Unnamed => Ok(Some(revision)),
        Some(Ok(_)) => Ok(None),
        Some(Err(_)) | None if query.history == History::OfStore => Ok(None),
        Some(Err(_)) | None => Ok(Some(revision)),
    }
}

/// Returns the revision of the state, if it lies on the cluster's current timeline. An earlier
/// timeline with the same cluster ID has other contents under the same revision numbers.
async fn own_revision(origin: &Origin, cluster_id: ClusterId) -> Result<Option<i64>, CommandError> {
    let Origin::Backup(store, found, _) = origin else {
        return Ok(None);
    };
    let own = newest_timeline(&store.above(&found.location), &found.location.owner, cluster_id).await?;
    Ok((own == Some(found.branch.timeline)).then_some(found.branch.revision))
}
