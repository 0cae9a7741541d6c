//! Starts and stops the etcd process.

use std::{
    collections::BTreeMap, os::unix::process::ExitStatusExt, path::Path, process::ExitStatus, time::Duration,
};

use quorate_util::subprocess;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use super::{protocol::ASSIGNMENT, resources::GO_MEMORY_LIMIT};
use crate::DatabaseCloseWatch;

/// How long etcd has to exit before it is killed. The Pod's grace period is 30 s, of which the leadership
/// transfer takes at most 8 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
/// The interval for checking whether etcd has closed its data.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the command that starts etcd. The container already has the variables of `extra_env`, but only the proxy
/// variables that are set there reach etcd.
pub(super) fn command(
    binary: &Path,
    flags: &[String],
    extra_env: &BTreeMap<String, String>,
    go_memory_limit: Option<u64>,
) -> Command {
    let mut command = subprocess::command_in_container(binary, flags);
    command
        .envs(extra_env.iter().filter(|(name, _)| subprocess::is_proxy(name)))
        .envs(go_memory_limit.map(|bytes| (GO_MEMORY_LIMIT, bytes.to_string())))
        .kill_on_drop(true)
        .env_remove(ASSIGNMENT);
    command
}

/// Returns the names of the container's variables that would configure etcd, if [`command`] passed them on.
pub(super) fn ignored_variables() -> Vec<String> {
    let names = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    names.filter(|name| is_setting(name)).collect()
}

/// With `enableServiceLinks`, Kubernetes adds variables for each Service whose name begins with `etcd`. Some images set
/// `ETCD_UNSUPPORTED_ARCH`.
fn is_setting(name: &str) -> bool {
    let is_service_link = name.ends_with("_SERVICE_HOST") || name.split('_').any(|word| word == "PORT");
    name.starts_with("ETCD_") && !is_service_link && name != "ETCD_UNSUPPORTED_ARCH"
}

/// Stops etcd with SIGTERM, followed by SIGKILL once it has closed its data or the timeout expires. Letting
/// etcd wait for its peers to disconnect would add a second to the member's downtime.
///
/// Returns whether etcd closed its data before the timeout.
pub(super) async fn stop(child: &mut Child, data: &Path) -> bool {
    let closing = DatabaseCloseWatch::new(data);

    // The child has not been reaped, so its PID cannot have been reused.
    if let Some(pid) = child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw)
        && let Err(error) = kill_process(pid, Signal::TERM)
    {
        tracing::warn!(%error, "failed to send SIGTERM to etcd");
    }

    let closed = async {
        while !closing.done() {
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        _ = child.wait() => return closing.done(),
        () = closed => tracing::info!("etcd closed its database; skipping the rest of its shutdown"),
        () = tokio::time::sleep(STOP_TIMEOUT) => {
            tracing::warn!(timeout = ?STOP_TIMEOUT, "etcd did not exit after SIGTERM; killing it");
        }
    }

    let has_closed = closing.done();
    if let Err(error) = child.kill().await {
        tracing::warn!(%error, "failed to kill etcd");
    }
    has_closed
}

/// Converts an exit status to an exit code as a shell does: a signal becomes 128 plus its number.
pub(super) fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| signal + 128));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use super::*;

    #[test]
    fn the_variables_of_a_service_are_not_settings() {
        assert!(is_setting("ETCD_QUOTA_BACKEND_BYTES"));
        for name in ["ETCD_SERVICE_HOST", "ETCD_A_PORT", "ETCD_PORT_2379_TCP_ADDR", "ETCDCTL_CERT"] {
            assert!(!is_setting(name), "{name}");
        }
    }

    #[tokio::test]
    async fn exit_statuses_become_shell_exit_codes() {
        for (script, expected) in [("exit 0", 0), ("exit 7", 7), ("kill -9 $$", 137), ("kill -15 $$", 143)] {
            let flags = ["-c".to_owned(), script.to_owned()];
            let status = command(Path::new("/bin/sh"), &flags, &BTreeMap::new(), None)
                .spawn()
                .unwrap()
                .wait()
                .await
                .unwrap();
            assert_eq!(exit_code(status), expected, "{script}");
        }
        assert!(
            command(Path::new("/no/such/etcd"), &[], &BTreeMap::new(), None)
                .spawn()
                .is_err()
        );
    }

    #[tokio::test]
    async fn a_proxy_in_extra_env_reaches_etcd() {
        let flags = ["-c".to_owned(), r#"[ "$https_proxy" = chosen ]"#.to_owned()];
        let extra_env = [("https_proxy".to_owned(), "chosen".to_owned())].into();
        assert!(
            command(Path::new("/bin/sh"), &flags, &extra_env, None)
                .spawn()
                .unwrap()
                .wait()
                .await
                .unwrap()
                .success()
        );
    }

    #[tokio::test]
    async fn etcd_is_killed_once_it_has_closed_its_data() {
        let dir = tempfile::tempdir().unwrap();
        let (snap, unresponsive) = (dir.path().join("member/snap"), dir.path().join("deaf"));
        std::fs::create_dir_all(&snap).unwrap();
        let database = File::create(snap.join("db")).unwrap();
        let script = format!("trap '' TERM; : > {}; exec sleep 60", unresponsive.display());
        let mut child = command(Path::new("/bin/sh"), &["-c".to_owned(), script], &BTreeMap::new(), None)
            .spawn()
            .unwrap();
        while !unresponsive.exists() {
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
        const SHORT_DELAY: Duration = Duration::from_millis(200);
        let early = tokio::time::timeout(SHORT_DELAY, stop(&mut child, dir.path())).await;
        assert!(early.is_err(), "a database that was never locked proves nothing");
        database.lock().unwrap();
        let closes = async {
            tokio::time::sleep(SHORT_DELAY).await;
            drop(database);
        };
        let start = std::time::Instant::now();
        tokio::join!(stop(&mut child, dir.path()), closes);
        assert!((SHORT_DELAY..STOP_TIMEOUT).contains(&start.elapsed()), "{:?}", start.elapsed());
    }
}
