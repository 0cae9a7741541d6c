//! Gives the agents access to the directories outside their own: the backup store, and the target of a symlink at `members`.

use futures::future::join_all;
use quorate_api::{BackupPolicy, manifest::hosts::HostSpec};

use super::{Installation, collect_results, shell};
use crate::error::Result;

const SANDBOX: &str = include_str!("sandbox.sh");
const STORE: &str = include_str!("store.sh");
/// Runs a script with a deadline, because every access to a hung network share blocks.
/// Such a process may survive SIGKILL, so it gets none of the SSH session's streams.
const WITH_TIMEOUT: &str = r#"said=$(mktemp) code=0
{ timeout -s KILL 10 sh -ec "$@" </dev/null >/dev/null 2>"$said"; } 2>/dev/null || code=$?
if [ $code = 137 ]; then echo 'its file system does not respond'; else cat "$said"; fi >&2
rm "$said"
[ $code = 0 ]"#;

impl Installation {
    /// Adjusts each agent's sandbox, and makes a backup store in a directory writable for the agent. A store that is
    /// unusable only causes a warning.
    ///
    /// Root creates the store's directory only if `backup` is `from_manifest`. Any agent can change the cluster state.
    ///
    /// # Errors
    /// Returns an error that lists the hosts on which the sandbox could not be changed.
    pub(crate) async fn grant_directories(
        &self,
        backup: Option<&BackupPolicy>,
        from_manifest: bool,
        report: &dyn Fn(&str),
    ) -> Result<()> {
        let url = backup.map(|policy| policy.store.address("")).unwrap_or_default();
        let path = url.strip_prefix("file://").unwrap_or(&url);
        let store = path.starts_with('/').then_some(path);

        let reachable = self.named().filter(|host| self.has_reached(host));
        collect_results(
            join_all(reachable.map(|host| grant_on_host(host, store, from_manifest, report))).await,
        )
        .map(drop)
    }
}

async fn grant_on_host(
    host: &HostSpec,
    store: Option<&str>,
    may_create: bool,
    report: &dyn Fn(&str),
) -> Result<()> {
    let output = shell(host, SANDBOX, &[store.unwrap_or_default()]).await?;
    let changes = output
        .lines()
        .filter(|line| line.starts_with("wrote /") || line.starts_with("deleted /"));
    for change in changes {
        report(&format!("{change} on {}", host.name));
    }

    let Some(store) = store else {
        return Ok(());
    };
    let create = if may_create { "create" } else { "" };
    if let Err(error) = shell(host, WITH_TIMEOUT, &[STORE, "store", store, create]).await {
        report(&format!("warning: backups to {store} will fail on {error}"));
    }
    Ok(())
}
