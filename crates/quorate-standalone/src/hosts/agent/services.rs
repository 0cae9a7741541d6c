//! Gives the services on this host the credentials of their etcd users, and runs a hook when they change.
//!
//! Root decides both: it creates a user's directory in [`SHARED`] for a group, and installs the hook. Nothing in
//! the cluster state can grant access to a file or run a program.

use std::{
    collections::BTreeMap,
    convert::Infallible,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use quorate_plan::status::OptionalPart;
use quorate_util::files::{self, FileError};
use ring::digest::{SHA256, digest};
use tokio::{
    process::Command,
    time::{Instant, sleep, timeout},
};
use tracing::{info, warn};

use super::Agent;
use crate::{
    error::{HostsError, Result},
    hosts::host_dir::{HOOKS, SHARED},
    supervisor::tls::{read_user_files, share_user_files},
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Enough to reload a service. A hung hook delays only the hooks of other users.
const HOOK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait before running a failed hook again. Several attempts fit into a CA rotation's window.
const RETRY_INTERVAL: Duration = Duration::from_secs(15);

impl Agent {
    /// Copies the users' files into the directories that root has created for them. A failure affects no other user.
    pub(super) fn share_credentials(&self) {
        let failure = self
            .share_with_all_users()
            .err()
            .map(|error| format!("cannot share user credentials: {error}"));

        let has_changed = self.failures.set(OptionalPart::Hooks, SHARED, failure.clone());
        if has_changed && let Some(failure) = failure {
            warn!("{failure}");
        }
    }

    /// Tries every user, and returns the first error.
    fn share_with_all_users(&self) -> std::result::Result<(), FileError> {
        let mut first_error = None;
        for user in files::names(Path::new(SHARED))? {
            let own_dir = self.dir.users().join(&user);
            let shared_dir = Path::new(SHARED).join(&user);
            if let Err(error) = share_user_files(&own_dir, &shared_dir) {
                first_error.get_or_insert(error);
            }
        }
        first_error.map_or(Ok(()), Err)
    }

    /// Runs each user's hook until it has succeeded for the user's current files.
    pub(super) async fn run_hooks(&self) -> Infallible {
        let mut failed: BTreeMap<String, (Instant, String)> = BTreeMap::new();
        loop {
            sleep(POLL_INTERVAL).await;

            #[expect(
                clippy::disallowed_methods,
                reason = "root may keep /etc/quorate to itself if it has no hooks"
            )]
            let users = files::names(Path::new(HOOKS)).unwrap_or_default();
            failed.retain(|user, _| users.contains(user));

            for user in users {
                if failed.get(&user).is_some_and(|(at, _)| at.elapsed() < RETRY_INTERVAL) {
                    continue;
                }
                match self.notify(&user).await {
                    Ok(()) => failed.remove(&user),
                    Err(error) => {
                        warn!(%user, %error, "failed to run the hook for new credentials");
                        failed.insert(user, (Instant::now(), format!("a hook failed: {error}")))
                    }
                };
            }

            let messages = failed
                .values()
                .map(|(_, reason)| reason.clone())
                .reduce(|joined, reason| format!("{joined}; {reason}"));
            self.failures.set(OptionalPart::Hooks, HOOKS, messages);
        }
    }

    async fn notify(&self, user: &str) -> Result<()> {
        let shared = Path::new(SHARED).join(user);
        let dir = if files::is_dir(&shared)? {
            shared
        } else {
            self.dir.users().join(user)
        };

        let data = read_user_files(&dir)?;
        let sum = digest(&SHA256, &serde_json::to_vec(&(&dir, &data))?);
        let sum: String = sum.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();

        // The mark is on disk, so that a renewal is not missed when the agent restarts.
        let mark = self.dir.users().join(format!(".notified-{user}"));
        if data.is_empty() || files::read(&mark)?.as_ref() == Some(&sum) {
            return Ok(());
        }

        let hook = installed_by_root(Path::new(HOOKS).join(user))?;
        run_hook(&hook, &dir).await?;
        info!(%user, "ran the hook for new credentials");
        Ok(files::write(&mark, &sum)?)
    }
}

async fn run_hook(hook: &Path, dir: &Path) -> Result<()> {
    let mut command = Command::new(hook);
    // The agent's environment holds the credentials of the backup store.
    command
        .env_clear()
        .env("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
    command.arg(dir).stdin(Stdio::null()).kill_on_drop(true);

    let reason = match timeout(HOOK_TIMEOUT, command.status()).await {
        Ok(Ok(status)) if status.success() => return Ok(()),
        Ok(Ok(status)) => status.to_string(),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("timed out after {} s", HOOK_TIMEOUT.as_secs()),
    };
    Err(HostsError::Failed(format!("{}: {reason}", hook.display())))
}

/// Returns the real path of a hook if only root can change it. A hook runs as the agent's user, so it can read
/// all keys of the cluster.
fn installed_by_root(hook: PathBuf) -> Result<PathBuf> {
    let real = hook.canonicalize().map_err(|error| FileError::io("reading", &hook, error))?;

    let mut paths = hook.ancestors().chain(real.ancestors());
    if let Some(path) = paths.find(|path| !is_writable_only_by_root(path)) {
        return Err(HostsError::Refused(format!(
            "{} must belong to root and be writable only by root",
            path.display()
        )));
    }
    Ok(real)
}

fn is_writable_only_by_root(path: &Path) -> bool {
    matches!(fs::metadata(path), Ok(file) if file.uid() == 0 && file.mode() & 0o022 == 0)
}
