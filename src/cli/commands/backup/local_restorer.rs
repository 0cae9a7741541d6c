//! `quorate restore` and `quorate recover` in local mode.

use std::{ops::ControlFlow, path::Path, time::Duration};

use quorate_api::{BackupSource, manifest::Manifest};
use quorate_backup::{Origin, Restored};
use quorate_plan::{recovery::RecoveryInputs, status::ConditionType};
use quorate_standalone::{
    access::ClusterAccess,
    local::{handover::Answer, manifest::follow_in},
    restorer::{
        Purpose,
        local::{Cluster, DEFAULT_PORT, Data, Loaded, last_revision},
    },
    supervisor::{
        SupervisorError, cluster_dir::ClusterDir, lock::Lock, state::RecordFile, work_dir::WorkDir,
    },
};
use quorate_util::{files, subprocess::quoted};

use super::{
    preview, restore as command,
    restore::{FirstMemberArgs, MOVED_ASIDE, Receiver, print_notes},
};
use crate::cli::{
    client::{
        Client,
        local::check_running,
        restorer::{AVAILABLE_TIMEOUT, Bootstrap, Restorer, Subject, check_not_paused, serves_clients},
        status_file, wait,
    },
    cluster_dir,
    ui::{
        exit::{self, CommandError, ExitCode},
        progress::{Progress, detachable, stoppable, stoppable_until},
        timeout::{Deadline, poll_until},
    },
};

/// How long `up` may take to stop its members and switch.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(120);

/// The [`Restorer`] for a cluster directory.
pub(crate) struct LocalRestorer<'a> {
    dir: ClusterDir,
    desired: (String, Manifest),
    /// The manifest's file, if `-f` names one.
    file: Option<&'a Path>,
    args: &'a FirstMemberArgs,
    /// The lock, the cluster record and the survivors' snapshots, during a recovery.
    recovery: Option<(Lock, RecordFile, WorkDir)>,
}

impl<'a> LocalRestorer<'a> {
    pub(crate) fn new(
        dir: ClusterDir,
        desired: (String, Manifest),
        file: Option<&'a Path>,
        args: &'a FirstMemberArgs,
    ) -> Self {
        Self { dir, desired, file, args, recovery: None }
    }
}

impl Restorer for LocalRestorer<'_> {
    type Data = Data;

    const KEEPS_SNAPSHOTS: bool = true;

    async fn describe(&mut self) -> Result<Subject, CommandError> {
        cluster_dir::check_owner(&self.dir)?;

        let Manifest { name, spec, .. } = &self.desired.1;
        // A damaged cluster record is reported later, when the directory is opened.
        let record = files::read_yaml::<RecordFile>(&self.dir.record()).ok().flatten();
        Ok(Subject {
            owner: name.clone(),
            label: format!("cluster {name} in {}", self.dir.root().display()),
            policy: spec.backup.clone(),
            migrating: record.is_some_and(|file| file.record.open_join().is_some()),
            current_data: (!files::names(&self.dir.members())?.is_empty()).then_some(MOVED_ASIDE),
            warning: None,
        })
    }

    /// The field describes the first data of a cluster, so an existing cluster follows it only with `-f`.
    fn bootstrap(&self) -> Result<Option<Bootstrap>, CommandError> {
        let is_new = cluster_dir::formed_record(&self.dir).is_none();
        if self.file.is_none() && !is_new {
            return Ok(None);
        }
        Ok(Bootstrap::from_manifest(&self.desired.1, is_new))
    }

    async fn find(&mut self, from: BackupSource) -> Result<(Data, String), CommandError> {
        let record = files::read_yaml::<RecordFile>(&self.dir.record()).ok().flatten();
        let seen = last_revision(&self.dir);
        let current = (record.as_ref().and_then(|file| file.record.cluster_id), seen);
        let Manifest { name, spec, .. } = &self.desired.1;
        let spec = &record
            .as_ref()
            .and_then(|record| follow_in(&self.dir, record, &self.desired.1).ok())
            .unwrap_or_else(|| spec.clone());

        let mut version = None;
        if let Some(record) = record {
            let record = RecordFile { spec: spec.clone(), ..record };
            // Loading the data reports an unusable binary.
            version = cluster(&self.dir, &record, self.args).version().await.unwrap_or_default();
        }

        let (origin, description) = command::find(&from, Receiver { name, spec, current }, version).await?;
        Ok((Data::Ready(origin), description))
    }

    async fn preview(&self, data: Data, purpose: Purpose, _: Deadline) -> Result<(), CommandError> {
        let Data::Ready(origin) = data else {
            return Ok(());
        };

        let record = cluster_dir::preview(&self.dir, &self.desired, self.file, &self.args.etcd).await?;
        let cluster = cluster(&self.dir, &record, self.args);
        let mut notes = Vec::from_iter(cluster.check_member().await?);
        check_not_paused(record.spec.paused)?;
        notes.push(cluster.preview_credentials(&origin, purpose).await?);

        preview::run(origin, &record.spec, (record.record.cluster_id, last_revision(&self.dir))).await?;
        print_notes(&notes)
    }

    async fn recovery_inputs(&mut self, named: Option<&str>) -> Result<RecoveryInputs<Data>, CommandError> {
        let (lock, record) = cluster_dir::open(&self.dir, &self.desired, None, &self.args.etcd).await?;

        let work = WorkDir::begin(self.dir.verifying())?;
        let progress = Progress::new();
        let on_progress = |stage, done, total| progress.show(stage, done, total);
        let cluster = cluster(&self.dir, &record, self.args);
        let recovery_inputs =
            stoppable(async { Ok(cluster.recovery_inputs(named, &work, &on_progress).await?) }).await?;

        self.recovery = Some((lock, record, work));
        Ok(recovery_inputs)
    }

    async fn replace(self, data: Data, purpose: Purpose, deadline: Deadline) -> Result<(), CommandError> {
        let Self { dir, desired, file, args, recovery } = self;

        // The snapshots of the survivors are kept until the data is replaced.
        let (_lock, record, mut work) = match (recovery, &data) {
            (Some((lock, record, work)), _) => (lock, record, Some(work)),
            (None, Data::Ready(origin)) if file.is_none() && Lock::is_held(&dir) => {
                return replace_while_running(&dir, origin, args, purpose, deadline).await;
            }
            (None, _) => {
                let (lock, record) = cluster_dir::open(&dir, &desired, file, &args.etcd).await?;
                (lock, record, None)
            }
        };

        let cluster = cluster(&dir, &record, args);
        let port = cluster.first_port();
        let origin = match data {
            Data::Ready(origin) => origin,
            Data::Running(name) => {
                let work = match &mut work {
                    Some(work) => work,
                    None => work.insert(WorkDir::begin(dir.verifying())?),
                };
                let progress = Progress::new();
                let on_progress = |stage, done, total| progress.show(stage, done, total);
                stoppable_until(deadline, async {
                    Ok(cluster.stop_survivor(name, work, &on_progress).await?)
                })
                .await?
            }
        };
        replace_data(cluster, &origin, purpose, deadline).await?;
        print_endpoints(&dir).await?;

        let port = if port == DEFAULT_PORT {
            String::new()
        } else {
            format!(" --port {port}")
        };
        exit::print(&format!("next      quorate up --dir {}{port}\n", quoted(dir.root().display())))
    }
}

fn cluster<'a>(dir: &'a ClusterDir, record: &'a RecordFile, args: &'a FirstMemberArgs) -> Cluster<'a> {
    Cluster { dir, record, etcd: &args.etcd, port: args.port }
}

/// Replaces a cluster's data with `origin` and prints a summary. The caller must hold the directory lock.
pub(crate) async fn replace_data(
    cluster: Cluster<'_>,
    origin: &Origin,
    purpose: Purpose,
    deadline: Deadline,
) -> Result<(), CommandError> {
    let loaded = load(cluster, origin, purpose, deadline).await?;
    let announcement = loaded.announcement.clone();

    let (mut restored, former) = loaded.switch(cluster.dir).await?;
    restored.notes.extend(announcement.send().await);
    print_summary(restored, former.as_deref())
}

/// Hands the loaded data to the running `up`, and waits until the restored cluster is available.
async fn replace_while_running(
    dir: &ClusterDir,
    origin: &Origin,
    args: &FirstMemberArgs,
    purpose: Purpose,
    deadline: Deadline,
) -> Result<(), CommandError> {
    let record = files::read_yaml(&dir.record())?
        .ok_or_else(|| SupervisorError::RecordMissing(dir.record().display().to_string()))?;
    let loaded = load(cluster(dir, &record, args), origin, purpose, deadline).await?;
    let announcement = loaded.announcement.clone();
    let (mut restored, handover) = loaded.hand_over(dir)?;

    let poll = async || match handover.answer()? {
        Answer::Refused(reason) => Err(CommandError::new(
            ExitCode::Refused,
            format!("`quorate up` cannot use the restored data, so the cluster keeps its data: {reason}"),
        )),
        Answer::Switched => Ok(ControlFlow::Break(())),
        Answer::Pending => check_running(dir).map(|()| ControlFlow::Continue(String::new())),
    };
    let switched = async {
        let result = poll_until(Deadline::after(SWITCH_TIMEOUT), dir.actor().poll_interval, poll).await;
        result.map_err(|error| match error.code {
            ExitCode::TimedOut => CommandError::failed(
                "`quorate up` did not switch to the restored data; run `quorate down` and try again",
            ),
            _ => error,
        })
    };
    if let Err(error) = stoppable_until(deadline, switched).await {
        let is_withdrawn = handover.withdraw()?;
        if is_withdrawn {
            return Err(error);
        }
    }

    restored.notes.extend(announcement.send().await);
    let cluster_id = Some(restored.cluster_id.to_string());
    print_summary(restored, handover.former_data()?.as_deref())?;

    detachable(wait::follow(&dir.actor(), deadline.or(AVAILABLE_TIMEOUT), async || {
        check_running(dir)?;

        // The switch deletes the status of the previous cluster.
        let status = status_file::read(dir).unwrap_or_default();
        let done = status.cluster_id == cluster_id
            && (serves_clients(&status) || status.holds(ConditionType::Asleep));
        Ok((status, done))
    }))
    .await?;
    print_endpoints(dir).await
}

/// Prints the client URLs of a restored cluster, because its new members never have the ports of the old ones.
async fn print_endpoints(dir: &ClusterDir) -> Result<(), CommandError> {
    // The restore has succeeded, even if the members cannot be read now.
    let members = dir.observed().await.map(|observed| observed.members).unwrap_or_default();
    let urls = Vec::from_iter(members.iter().map(|member| member.client_url.as_str()));
    if !urls.is_empty() {
        exit::print(&format!("endpoints {}\n", urls.join(",")))?;
    }
    exit::print(
        "ports     are new; give the clients those of all members, which `quorate member list` shows as they join\n",
    )
}

async fn load(
    cluster: Cluster<'_>,
    origin: &Origin,
    purpose: Purpose,
    deadline: Deadline,
) -> Result<Loaded, CommandError> {
    let progress = Progress::new();
    let on_progress = |stage, done, total| progress.show(stage, done, total);
    stoppable_until(deadline, async { Ok(cluster.load(origin, purpose, &on_progress).await?) }).await
}

fn print_summary(Restored { mut notes, .. }: Restored, former: Option<&Path>) -> Result<(), CommandError> {
    if let Some(path) = former {
        let text = format!("moved to {}; delete it after you have checked the cluster", path.display());
        notes.push(("old data".into(), text));
    }
    print_notes(&notes)
}
