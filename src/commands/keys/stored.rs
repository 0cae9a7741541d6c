//! Reads the keys of a past state from a backup store, through a private etcd. This runs in the command in local mode
//! and on hosts, and in a Pod on Kubernetes.

use std::{path::PathBuf, pin::pin};

use futures::{
    FutureExt, StreamExt, TryStreamExt,
    future::ready,
    stream::{self, LocalBoxStream},
};
use quorate_api::BackupSource;
use quorate_backup::{EtcdBinaries, Origin, PastState, inventory, progress_text};
use quorate_keys::{
    Members, pages,
    transfer::{Loaded, Message},
};
use quorate_plan::ClusterId;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc::{self, Sender};

use crate::commands::{backup::restore::select, exit::CommandError};

/// The keys to read from a store. A Pod receives this as JSON.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(in crate::commands) struct Query {
    pub source: BackupSource,
    /// The running cluster's name in the store.
    pub own: String,
    /// The running cluster's ID, which selects its timeline.
    pub cluster_id: ClusterId,
    /// Whether to send [`Message::Own`] if it applies.
    pub find_own: bool,
    pub prefix: Vec<u8>,
}

/// The messages of a state that is being read. Dropping the stream ends the work.
pub(in crate::commands) type Messages<'a> = LocalBoxStream<'a, Result<Message, CommandError>>;

/// What a private etcd needs.
pub(super) struct ScratchEtcd<Guard> {
    pub binaries: EtcdBinaries,
    pub scratch: PathBuf,
    /// Kept until the etcd has been stopped.
    pub guard: Guard,
}

/// Reads a state while the returned stream is polled. `scratch_etcd` is awaited only once the state has been found.
pub(super) fn messages<'a, Guard: 'a>(
    query: Query,
    scratch_etcd: impl Future<Output = Result<ScratchEtcd<Guard>, CommandError>> + 'a,
) -> Messages<'a> {
    let (sender, mut receiver) = mpsc::channel(2);
    let producer = async move {
        if let Err(error) = Box::pin(produce(&query, scratch_etcd, &sender)).await {
            let _ = sender.send(Err(error)).await;
        }
    };
    let received = stream::poll_fn(move |context| receiver.poll_recv(context));
    stream::select(received, producer.into_stream().filter_map(|()| ready(None))).boxed_local()
}

async fn produce<Guard>(
    query: &Query,
    scratch_etcd: impl Future<Output = Result<ScratchEtcd<Guard>, CommandError>>,
    sender: &Sender<Result<Message, CommandError>>,
) -> Result<(), CommandError> {
    // The receiver is dropped only together with this future.
    let send = async |message| _ = sender.send(Ok(message)).await;
    let origin = select(&query.source, &query.own, None, (Some(query.cluster_id), None)).await?;
    let origin = origin.ok_or_else(|| CommandError::failed("no backups found"))?;
    if query.find_own
        && let Some(revision) = own_revision(&origin, query.cluster_id).await?
    {
        send(Message::Own(revision)).await;
    }
    let ScratchEtcd { binaries, scratch, guard: _guard } = scratch_etcd.await?;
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

/// Returns the revision of the state, if it lies on the cluster's current timeline. An earlier
/// timeline with the same cluster ID has other contents under the same revision numbers.
async fn own_revision(origin: &Origin, cluster_id: ClusterId) -> Result<Option<i64>, CommandError> {
    let Origin::Backup(store, found, _) = origin else { return Ok(None) };
    let all = inventory(store, Some(&found.location.owner)).await?;
    let owned = all.values().flatten().map(|timeline| timeline.id).filter(|id| id.cluster_id == cluster_id);
    Ok((owned.max() == Some(found.branch.timeline)).then_some(found.branch.revision))
}
