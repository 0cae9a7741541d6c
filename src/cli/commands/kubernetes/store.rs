//! `quorate backup list`, `verify`, `keep`, `release` and `choose` on Kubernetes. A short-lived Pod runs the same command, and
//! this one passes on its progress, its output and its exit code.

use std::{
    cell::RefCell,
    collections::BTreeSet,
    io::{IsTerminal, stderr},
};

use kube::ResourceExt;
use quorate_api::{BackupSource, BackupStore};
use quorate_backup::{pod::VOLUME, timeline::Hold};
use quorate_kubernetes::{
    admin::{Cluster, NOTE, Server, StorePod, backup_policy},
    labels,
    render::{StoreTask, TaskOptions},
};
use serde::de::DeserializeOwned;

use crate::cli::{
    commands::backup::{
        choose::ChooseArgs,
        identity::check_for_pod,
        keep::OneBackupArgs,
        list::{ListArgs, Listing},
        pod::cluster_id,
        preview,
        verify::{Findings, VerifyArgs},
    },
    ui::{
        exit::{self, CommandError, ExitCode},
        layout::Layout,
        output::Format,
        progress::{Progress, stoppable_until},
        timeout::Deadline,
    },
};

/// The exit code for an invalid command line.
const USAGE_ERROR: i32 = 2;

/// Runs `quorate backup list`.
pub(crate) async fn list_backups(args: &ListArgs) -> Result<(), CommandError> {
    let server = args.which.target.server().await?;
    let cluster = server.cluster(args.which.cluster.as_deref()).await?;
    let store = args.store(backup_policy(&cluster).as_ref())?;

    let task = StoreTask::List { of: args.of.as_deref() };
    let pod = PodCommand {
        server: &server,
        cluster: &cluster,
        task,
        store: &store,
        deadline: Deadline::after(None),
    };
    pod.relay_tables(args.output, Listing::tables).await
}

/// Runs `quorate backup verify`.
pub(crate) async fn verify_backups(args: &VerifyArgs) -> Result<(), CommandError> {
    let deadline = Deadline::after(args.timeout);
    let identity = args.identity.spec();
    check_for_pod(identity.as_ref())?;

    let server = args.which.target.server().await?;
    let cluster = server.cluster(args.which.cluster.as_deref()).await?;
    let store = args.store(backup_policy(&cluster).as_ref())?;

    let arguments = &args.in_pod(&store, &format!("{}/{}", server.namespace, cluster.name_any()));
    let task = StoreTask::Run {
        verb: "verify",
        arguments,
        identity: identity.as_ref(),
        status: cluster.status.as_ref(),
    };
    let pod = PodCommand { server: &server, cluster: &cluster, task, store: &store, deadline };
    pod.relay_tables(args.output, Findings::tables).await
}

/// Runs `quorate backup keep` or `quorate backup release`.
pub(crate) async fn set_hold(args: &OneBackupArgs, hold: Option<&Hold>) -> Result<(), CommandError> {
    let server = args.which.target.server().await?;
    let cluster = server.cluster(args.which.cluster.as_deref()).await?;
    let store = args.store(backup_policy(&cluster).as_ref())?;

    let arguments = &args.in_pod(hold, &store, &format!("{}/{}", server.namespace, cluster.name_any()));
    let task = StoreTask::Run { verb: "keep", arguments, identity: None, status: None };
    let pod = PodCommand {
        server: &server,
        cluster: &cluster,
        task,
        store: &store,
        deadline: Deadline::after(None),
    };
    pod.relay(Format::Table).await
}

/// Runs `quorate backup choose`.
pub(crate) async fn choose_timeline(args: &ChooseArgs) -> Result<(), CommandError> {
    let server = args.which.target.server().await?;
    let cluster = server.cluster(args.which.cluster.as_deref()).await?;
    let store = args.store(backup_policy(&cluster).as_ref())?;

    let arguments = &args.in_pod(&store, &format!("{}/{}", server.namespace, cluster.name_any()));
    let task = StoreTask::Run { verb: "choose", arguments, identity: None, status: None };
    let pod = PodCommand {
        server: &server,
        cluster: &cluster,
        task,
        store: &store,
        deadline: Deadline::after(None),
    };
    pod.relay(Format::Table).await?;

    if let Err(error) = server.request_store_check(&cluster).await {
        exit::warn(&format!("BackedUp shows the choice only after the next check of the store: {error}"));
    }
    Ok(())
}

/// Prints what a restore from `source` would do.
pub(super) async fn preview_restore(
    server: &Server,
    cluster: &Cluster,
    mut source: BackupSource,
    deadline: Deadline,
) -> Result<(), CommandError> {
    // The Pod has the store and the keys as volumes.
    let mounted = BackupStore { url: Some(source.store.address(VOLUME)), ..BackupStore::default() };
    let store = std::mem::replace(&mut source.store, mounted);
    let identity = source.identity.take();

    let status = cluster.status.clone().unwrap_or_default();
    let version = cluster
        .spec
        .get("version")
        .and_then(|version| version.as_str())
        .or(status.version.as_deref());
    let quota = cluster.spec.get("etcd").and_then(|etcd| etcd.get("quotaBackendBytes"));
    let query = preview::Query {
        source,
        own_cluster: format!("{}/{}", server.namespace, cluster.name_any()),
        version: version.and_then(|version| version.parse().ok()),
        quota: Some(quota.and_then(serde_json::Value::as_i64).unwrap_or_default()),
        current: (status.cluster_id.as_deref().and_then(|id| cluster_id(id).ok()), status.revision),
    };

    let arguments = &["backup".to_owned(), preview::VERB.to_owned(), serde_json::to_string(&query)?];
    let task = StoreTask::Run { verb: preview::VERB, arguments, identity: identity.as_ref(), status: None };
    let pod = PodCommand { server, cluster, task, store: &store, deadline };
    pod.relay(Format::Table).await
}

/// A command that a Pod runs on a cluster's store.
struct PodCommand<'c> {
    server: &'c Server,
    cluster: &'c Cluster,
    task: StoreTask<'c>,
    store: &'c BackupStore,
    deadline: Deadline,
}

impl PodCommand<'_> {
    /// Like [`Self::relay`], but fits the tables to a terminal. The Pod has none, so it prints JSON for `tables` to format.
    async fn relay_tables<T: DeserializeOwned>(
        &self,
        format: Format,
        tables: fn(&T, Layout) -> String,
    ) -> Result<(), CommandError> {
        let layout = format.layout();
        if layout == Layout::Full {
            return self.relay(format).await;
        }

        let finished = self.run(Format::Json).await?;
        let (output, _) = split(&finished.log);
        match serde_json::from_str(&output) {
            Ok(value) => finished.report(self.task, &tables(&value, layout)),
            Err(_) => finished.report(self.task, &output),
        }
    }

    async fn relay(&self, format: Format) -> Result<(), CommandError> {
        let finished = self.run(format).await?;
        let (output, _) = split(&finished.log);
        finished.report(self.task, &output)
    }

    /// Runs the task in a Pod, and deletes the Pod.
    async fn run(&self, format: Format) -> Result<FinishedPod, CommandError> {
        let Self { server, cluster, task, store, deadline } = *self;
        let template = backup_policy(cluster).and_then(|policy| policy.pod_template);
        let mut pod = StorePod::new(server);
        pod.options = TaskOptions {
            arguments: match format {
                Format::Json => vec!["--output=json".to_owned()],
                Format::Table | Format::Wide => Vec::new(),
            },
            cluster_id: cluster.status.as_ref().and_then(|status| status.cluster_id.clone()),
            writes: matches!(task, StoreTask::Run { verb, .. } if verb != preview::VERB),
        };

        let printed = RefCell::new(BTreeSet::new());
        let result = stoppable_until(deadline, async {
            let progress = Progress::new();
            let on_progress = |text: String| {
                // A terminal has a spinner, which leaves nothing behind.
                if !stderr().is_terminal() {
                    printed.borrow_mut().insert(text.clone());
                }
                progress.set_message(text);
            };
            let name = pod.start(cluster, task, store, template.as_ref(), &on_progress).await?;
            let finished = pod.wait_for_exit(&on_progress).await?;
            Ok((server.log(&name, labels::BACKUP_CONTAINER).await?, finished))
        })
        .await;
        pod.delete(&exit::warn).await;

        let (log, (code, message)) = result?;
        if code == USAGE_ERROR {
            return Err(CommandError::failed(
                "the operator's image is too old for this command; upgrade the operator",
            ));
        }

        Ok(FinishedPod { log, code, message, printed: printed.into_inner() })
    }
}

/// The log, the exit code and the termination message of a Pod.
struct FinishedPod {
    log: String,
    code: i32,
    message: String,
    /// The notes that were printed as progress. The Pod's last one may have been its error.
    printed: BTreeSet<String>,
}

impl FinishedPod {
    /// Prints `output` and the Pod's notes, and fails if the Pod has.
    fn report(self, task: StoreTask<'_>, output: &str) -> Result<(), CommandError> {
        let Self { log, code, message, printed } = self;
        exit::print(output)?;

        let (_, mut notes) = split(&log);
        if matches!(task, StoreTask::Run { .. }) {
            notes
                .iter()
                .filter(|note| !printed.contains(**note))
                .filter_map(|note| note.strip_prefix(exit::WARNING))
                .for_each(exit::warn);

            // All other notes but an error were progress, which has been shown.
            let ends_with_error = (1..=5).contains(&code);
            notes = match notes.last() {
                Some(&error) if ends_with_error => vec![error],
                _ => Vec::new(),
            };
        }

        let has_notes = !notes.is_empty();
        notes.retain(|note| !printed.contains(*note));
        if code == 0 {
            notes.into_iter().for_each(exit::note);
            return Ok(());
        }
        Err(failure(code, if has_notes { notes.join("\n") } else { message }))
    }
}

/// Returns the error of a command that has exited in a Pod with this code.
pub(super) fn failure(code: i32, message: String) -> CommandError {
    let code = match code {
        3 => ExitCode::Refused,
        4 => ExitCode::NotFound,
        _ => ExitCode::Failed,
    };
    CommandError::new(code, message)
}

/// Splits a log into the standard output and the lines of standard error.
fn split(log: &str) -> (String, Vec<&str>) {
    let output = log.split_inclusive('\n').filter(|line| !line.starts_with(NOTE)).collect();
    (output, log.lines().filter_map(|line| line.strip_prefix(NOTE)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_that_was_printed_as_progress_is_not_repeated() {
        for (printed, expected) in [("fetching", "no key"), ("no key", "")] {
            let log = "quorate: fetching\nquorate: no key\n".into();
            let pod =
                FinishedPod { log, code: 3, message: "no key".into(), printed: [printed.into()].into() };
            let task = StoreTask::Run { verb: preview::VERB, arguments: &[], identity: None, status: None };
            let error = pod.report(task, "").unwrap_err();
            assert_eq!((error.code as u8, error.to_string().as_str()), (3, expected));
        }
    }

    #[test]
    fn notes_in_a_log_do_not_reach_standard_output() {
        let (output, notes) = split("quorate: a is damaged\nTIMELINE\n\nBACKUP\nquorate: b\n");
        assert_eq!((output.as_str(), notes), ("TIMELINE\n\nBACKUP\n", vec!["a is damaged", "b"]));
    }
}
