//! Reads two states of a cluster, from etcd's own history or from the backup store, and compares them.

use std::{fmt, path::PathBuf};

use futures::{StreamExt, TryStreamExt, future::ready, stream::LocalBoxStream};
use quorate_api::BackupSource;
use quorate_backup::format::layout::RecoveryTarget;
use quorate_etcd::Page;
use quorate_keys::{
    KeysError, Members, Spool,
    compare::{Merge, Side, Step},
    pages,
    transfer::{Loaded, Message},
};
use quorate_plan::ClusterId;

use super::{
    access::{Cluster, KeyAccess},
    show_keys,
    stored::{History, Query},
};
use crate::cli::ui::{
    exit::{self, CommandError, ExitCode},
    progress::Progress,
};

/// How often a comparison is started if compactions keep interrupting it.
const ATTEMPTS: usize = 3;

/// A past state that the user asked for.
pub(super) struct PastStateRequest<'a> {
    /// The time or revision, or `None` for the newest state in the store.
    pub at: Option<RecoveryTarget>,
    /// The same state in the backup store, if there is a store.
    pub source: Option<BackupSource>,
    pub history: History,
    /// The binaries from `--etcd`.
    pub etcd: &'a [PathBuf],
}

/// A state that was compared.
pub(super) struct State {
    pub revision: i64,
    /// Where the state was read.
    pub source: String,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {} in {}", self.revision, self.source)
    }
}

/// The result of a comparison.
pub(super) struct Comparison {
    pub before: State,
    pub after: State,
    pub differences: Spool,
}

/// The reason why an attempt ended early.
enum AttemptError {
    Live(KeysError),
    Other(CommandError),
}

impl From<KeysError> for AttemptError {
    fn from(error: KeysError) -> Self {
        Self::Live(error)
    }
}

impl From<CommandError> for AttemptError {
    fn from(error: CommandError) -> Self {
        Self::Other(error)
    }
}

type Pages<'a> = LocalBoxStream<'a, Result<Page, AttemptError>>;

/// Reads the states of one prefix of a cluster.
pub(super) struct Reader<'a, A> {
    pub access: &'a A,
    pub cluster: &'a Cluster,
    pub members: &'a Members,
    pub prefix: &'a [u8],
}

impl<'a, A: KeyAccess> Reader<'a, A> {
    /// Compares a past state with another one, or with the current state. `values` selects the values to keep.
    ///
    /// After a compaction, the comparison starts over: a compacted revision then comes from the store, and the current
    /// state is a later one.
    pub(crate) async fn compare(
        &self,
        before: &PastStateRequest<'a>,
        after: Option<&PastStateRequest<'a>>,
        values: &[Side],
    ) -> Result<Comparison, CommandError> {
        let mut attempt = 1;
        let result = loop {
            match self.attempt(before, after, values).await {
                Err(AttemptError::Live(KeysError::Compacted(revision))) if attempt < ATTEMPTS => {
                    exit::note(&format!("starting over, because revision {revision} was compacted"));
                    attempt += 1;
                }
                Ok(comparison) => break Ok(comparison),
                Err(AttemptError::Live(error)) => break Err(error.into()),
                Err(AttemptError::Other(error)) => break Err(error),
            }
        };

        self.access.clean_up().await;
        result
    }

    async fn attempt(
        &self,
        before: &PastStateRequest<'a>,
        after: Option<&PastStateRequest<'a>>,
        values: &[Side],
    ) -> Result<Comparison, AttemptError> {
        let mut differences = Spool::new()?;
        let (before, mut old) = self.open(before).await?;
        let (after, mut new) = match after {
            Some(after) => self.open(after).await?,
            None => self.live(self.members.revision().await?, "the cluster"),
        };

        let mut merge = Merge::new(values);
        let progress = Progress::new();
        loop {
            match merge.step() {
                Step::Needs(side) => {
                    let pages = if side == Side::Before { &mut old } else { &mut new };
                    merge.add(side, pages.try_next().await?.ok_or_else(incomplete)?);
                    if let Some((done, total)) = merge.progress() {
                        show_keys(&progress, "comparing", done, total);
                    }
                }
                Step::Found(difference) => differences.push(&difference)?,
                Step::Done => break,
            }
        }
        drop(progress);

        if merge.progress() == Some((0, 0)) {
            super::unmatched_prefix(self.prefix)?;
        }
        Ok(Comparison { before, after, differences })
    }

    fn live(&self, revision: i64, source: &str) -> (State, Pages<'a>) {
        let state = State { revision, source: source.to_owned() };
        (state, pages(self.members, self.prefix, revision).err_into().boxed_local())
    }

    /// Opens a past state. The store is used only for what etcd's history cannot provide.
    async fn open(&self, past: &PastStateRequest<'a>) -> Result<(State, Pages<'a>), AttemptError> {
        const HISTORY: &str = "etcd's history";

        let current = self.members.revision().await?;
        let is_own = past.history == History::Own
            || (past.history == History::Unnamed && !self.cluster.may_share_store);
        if let Some(RecoveryTarget::Revision(revision)) = past.at
            && is_own
            && self.retains(past, revision, current).await?
        {
            return Ok(self.live(revision, HISTORY));
        }

        let Some(source) = past.source.clone() else {
            return Err(self.without_store(past, current).await?.into());
        };
        let query = self.query(past, source, current).await?;
        let mut messages = self.access.stored(query, past.etcd).await?;

        let progress = Progress::new();
        let state = loop {
            match messages.try_next().await?.ok_or_else(incomplete)? {
                Message::Own(revision) if self.retains(past, revision, current).await? => {
                    return Ok(self.live(revision, HISTORY));
                }
                Message::Progress(text) if !text.is_empty() => progress.set_message(text),
                Message::Loaded(Loaded { revision, source }) => break State { revision, source },
                _ => {}
            }
        };

        let pages = messages.try_filter_map(|message| match message {
            Message::Page(page) => ready(Ok(Some(page))),
            _ => ready(Ok(None)),
        });
        Ok((state, pages.err_into().boxed_local()))
    }

    /// Returns whether etcd's history has `revision`. Refuses a requested revision that the cluster has not reached.
    async fn retains(
        &self,
        past: &PastStateRequest<'a>,
        revision: i64,
        current: i64,
    ) -> Result<bool, AttemptError> {
        if (1..=current).contains(&revision) {
            return Ok(self.members.retains(revision).await?);
        }
        if past.at != Some(RecoveryTarget::Revision(revision)) {
            return Ok(false);
        }

        let message = format!(
            "revision {revision} does not exist: the cluster is at revision {current}; for a revision of \
             another timeline, add --timeline"
        );
        Err(CommandError::refused(&[message]).into())
    }

    async fn query(
        &self,
        past: &PastStateRequest<'a>,
        source: BackupSource,
        current: i64,
    ) -> Result<Query, KeysError> {
        // Only a running recorder notices if the cluster has left the timeline that the store has of it.
        let is_recorded = self
            .cluster
            .policy
            .as_ref()
            .is_some_and(|policy| policy.continuous && policy.store == source.store);
        let is_retained = match past.at {
            Some(RecoveryTarget::Revision(revision)) if (1..=current).contains(&revision) => {
                self.members.retains(revision).await?
            }
            _ => false,
        };

        Ok(Query {
            source,
            own_cluster: self.cluster.owner.clone(),
            cluster_id: self.members.id(),
            find_own: is_recorded && matches!(past.at, Some(RecoveryTarget::Time(_))),
            history: past.history,
            is_retained,
            prefix: self.prefix.to_vec(),
        })
    }

    async fn without_store(
        &self,
        past: &PastStateRequest<'a>,
        current: i64,
    ) -> Result<CommandError, KeysError> {
        let need = match past.at {
            _ if past.history == History::Named => "--of and --timeline need a backup store".to_owned(),
            Some(RecoveryTarget::Revision(revision)) => format!("revision {revision} has been compacted"),
            Some(RecoveryTarget::Time(_)) => {
                "a time needs the change log, because etcd records no times".to_owned()
            }
            None => "`latest` is the newest state in a backup store".to_owned(),
        };

        let message = format!(
            "{need}, and the cluster has no spec.backup; use a revision from {} to {current}, which etcd's history \
             has, or specify a backup store (see --help)",
            self.members.oldest_revision().await?
        );
        Ok(CommandError::new(ExitCode::NotFound, message))
    }
}

/// Refuses a cluster whose ID is not that of `--cluster-id`.
pub(super) fn check_cluster_id(members: &Members, expected: Option<ClusterId>) -> Result<(), CommandError> {
    if let Some(expected) = expected
        && expected != members.id()
    {
        return Err(CommandError::refused(&[format!(
            "the cluster has the ID {}, not {expected}, so it is another cluster or its data has been replaced; to \
             read the backups of {expected}, use --timeline {expected} instead of --cluster-id",
            members.id()
        )]));
    }
    Ok(())
}

fn incomplete() -> CommandError {
    CommandError::failed("the past state ended before its last key; run the command again")
}
