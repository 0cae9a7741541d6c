//! Restore and recovery in local mode. The command loads the data next to the cluster. The process that holds
//! the lock on the cluster directory, which is this command or the running `up`, then switches to that data.

use std::{fs, path::Path, sync::Arc, time::Duration};

use quorate_api::{BackupSource, manifest::Manifest};
use quorate_backup::{Origin, Restored, SalvageError, Salvaged, salvage};
use quorate_engine::{Clients, look};
use quorate_hosts::process::{
    Members, ProcessError, ProcessPlatform, binaries::Binaries, folder::Folder, lock::Lock, manifest::follow,
    restore, state::RecordFile, work::Work,
};
use quorate_plan::{MemberName, Policy, World, status::ConditionType};
use quorate_telemetry::metrics::Metrics;
use quorate_util::files;

use super::{
    restore as command,
    restore::{MOVED_ASIDE, PlaceArgs, Receiver, print_notes},
};
use crate::cli::{
    WaitArgs,
    client::{
        Client,
        restorer::{Candidate, Restorer, Subject, Survivors, load_until_switch, losses, newest_backup},
        wait,
    },
    cluster_dir,
    exit::{self, CommandError},
    progress::{Progress, detachable, stoppable},
    status,
};

const DEFAULT_PORT: u16 = 2379;
/// How long `up` may take to stop its members and switch. An `up` of an earlier release never does.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(120);

/// The [`Restorer`] for a cluster directory.
pub(in crate::cli) struct LocalRestorer<'a> {
    folder: Folder,
    wanted: (String, Manifest),
    /// The manifest's file, if `-f` names one.
    file: Option<&'a Path>,
    place: &'a PlaceArgs,
    /// The lock, the cluster record and the survivors' snapshots, during a recovery.
    recovery: Option<(Lock, RecordFile, Work)>,
}

/// The new data of a local cluster.
pub(in crate::cli) enum Data {
    /// Data that is ready to be loaded.
    Ready(Origin),
    /// The data of a member that is still running, and is stopped only after the user has confirmed.
    Running(MemberName),
}

impl<'a> LocalRestorer<'a> {
    pub fn new(
        folder: Folder,
        wanted: (String, Manifest),
        file: Option<&'a Path>,
        place: &'a PlaceArgs,
    ) -> Self {
        Self { folder, wanted, file, place, recovery: None }
    }
}

impl Restorer for LocalRestorer<'_> {
    type Data = Data;

    const KEEPS_SNAPSHOTS: bool = true;

    async fn describe(&mut self) -> Result<Subject, CommandError> {
        let Manifest { name, spec, .. } = &self.wanted.1;
        // A damaged cluster record is reported later, when the directory is opened.
        let record = files::read_yaml::<RecordFile>(&self.folder.record()).ok().flatten();
        Ok(Subject {
            owner: name.clone(),
            label: format!("cluster {name} in {}", self.folder.root().display()),
            policy: spec.backup.clone(),
            migrating: record.is_some_and(|file| file.record.open_join().is_some()),
            current_data: (!files::names(&self.folder.members())?.is_empty()).then_some(MOVED_ASIDE),
            warning: None,
        })
    }

    async fn find(&mut self, from: BackupSource) -> Result<(Data, String), CommandError> {
        let record = files::read_yaml::<RecordFile>(&self.folder.record()).ok().flatten();
        let seen = status::read(&self.folder).ok().and_then(|status| status.revision);
        let current = (record.as_ref().and_then(|file| file.record.cluster_id), seen);
        let Manifest { name, spec, .. } = &self.wanted.1;
        let spec =
            &record.and_then(|record| follow(&record, &self.wanted.1).ok()).unwrap_or_else(|| spec.clone());
        let (origin, description) = command::find(&from, Receiver { name, spec, current }).await?;
        Ok((Data::Ready(origin), description))
    }

    async fn survivors(&mut self, named: Option<&str>) -> Result<Survivors<Data>, CommandError> {
        let folder = &self.folder;
        let (lock, record) = cluster_dir::open(folder, &self.wanted, None)?;
        let world = observe(folder).await?;
        let losses = losses(&world, named)?;
        let work = Work::begin(folder.verifying())?;
        let mut candidates = Vec::new();
        for name in losses.survivors {
            // A killed `quorate up` leaves its members running.
            let running = world.incarnations.iter().find(|member| member.name == name && member.running());
            let found = match running {
                Some(member) => {
                    Ok((member.report.as_ref().map(|report| report.revision), Data::Running(name.clone())))
                }
                None => snapshot(folder, &record, self.place, &work, &name).await?.map(|saved| {
                    (Some(saved.revision), Data::Ready(Origin::Survivor(name.clone(), saved.file)))
                }),
            };
            match found {
                Ok((revision, data)) => {
                    candidates.push(Candidate {
                        position: revision.map(|revision| ("revision", revision)),
                        data,
                        name,
                    });
                }
                Err(error) => exit::note(&format!("cannot use the data of member {name}: {error}")),
            }
        }
        let revision = status::read(folder).ok().and_then(|status| status.revision);
        let backup = newest_backup(folder, world).await;
        self.recovery = Some((lock, record, work));
        Ok(Survivors { candidates, lost: losses.lost, revision, backup })
    }

    async fn replace(self, data: Data) -> Result<(), CommandError> {
        let Self { folder, wanted, file, place, recovery } = self;
        let (_lock, record, work) = match (recovery, &data) {
            (Some((lock, record, work)), _) => (lock, record, Some(work)),
            (None, Data::Ready(origin)) if file.is_none() && Lock::is_held(&folder) => {
                return replace_while_running(&folder, origin, place).await;
            }
            (None, _) => {
                cluster_dir::open(&folder, &wanted, file).map(|(lock, record)| (lock, record, None))?
            }
        };
        let port = first_port(&folder, &record, place);
        // The snapshots of the survivors are kept until the data is replaced.
        let (origin, _work) = match data {
            Data::Ready(origin) => (origin, work),
            Data::Running(name) => {
                let work = work.map_or_else(|| Work::begin(folder.verifying()), Ok)?;
                Members::new(folder.clone(), Binaries::default()).stop_all().await?;
                let saved = snapshot(&folder, &record, place, &work, &name).await??;
                (Origin::Survivor(name, saved.file), Some(work))
            }
        };
        replace_data(&folder, &record, &origin, place).await?;
        let port = if port == DEFAULT_PORT { String::new() } else { format!(" --port {port}") };
        exit::print(&format!("next      quorate up --dir {}{port}\n", folder.root().display()))
    }
}

/// Creates a snapshot of a stopped member's data in `work`. The inner error concerns only this member.
async fn snapshot(
    folder: &Folder,
    record: &RecordFile,
    place: &PlaceArgs,
    work: &Work,
    name: &MemberName,
) -> Result<Result<Salvaged, SalvageError>, CommandError> {
    let ((programs, _), progress) = (place.programs(record).await?, Progress::new());
    let on_progress = |what, done, total| progress.show(what, done, total);
    let (data, copy) = (folder.member(name).data(), work.folder().join(&name.0));
    fs::create_dir_all(&copy)?;
    stoppable(async { Ok(salvage(&programs, &data, &copy, &on_progress).await) }).await
}

fn first_port(folder: &Folder, record: &RecordFile, place: &PlaceArgs) -> u16 {
    place.port.or_else(|| restore::first_port(folder, record)).unwrap_or(DEFAULT_PORT)
}

/// Replaces a cluster's data with `origin` and prints a summary. The caller must hold the directory lock.
pub(in crate::cli) async fn replace_data(
    folder: &Folder,
    record: &RecordFile,
    origin: &Origin,
    place: &PlaceArgs,
) -> Result<(), CommandError> {
    let (work, restored) = load(folder, record, origin, place).await?;
    // The directory stays locked until it is renamed, or another command would take it for abandoned.
    let former = restore::switch(&Members::new(folder.clone(), Binaries::default()), work.folder()).await?;
    work.keep();
    print_summary(restored, former.as_deref())
}

/// Hands the loaded data to the running `up`, and waits until the restored cluster is available.
async fn replace_while_running(
    folder: &Folder,
    origin: &Origin,
    place: &PlaceArgs,
) -> Result<(), CommandError> {
    let missing = || ProcessError::RecordMissing(folder.record().display().to_string());
    let record = files::read_yaml(&folder.record())?.ok_or_else(missing)?;
    let (work, restored) = load(folder, &record, origin, place).await?;
    let request = folder.restore_request();
    files::rename(work.folder(), &request)?;
    work.keep();
    let taken = stoppable(async {
        let deadline = tokio::time::Instant::now() + SWITCH_TIMEOUT;
        while request.exists() || folder.restored().exists() {
            folder.check_running()?;
            if tokio::time::Instant::now() > deadline {
                return Err(CommandError::failed(
                    "`quorate up` did not switch to the restored data; run `quorate down` and try again",
                ));
            }
            tokio::time::sleep(folder.actor().poll_interval).await;
        }
        Ok(())
    });
    // Withdraw the request, so that a later `up` does not carry it out. The rename fails if `up` was faster.
    if let Err(error) = taken.await
        && files::rename(&request, &folder.restoring()).is_ok()
    {
        files::remove_folder(&folder.restoring())?;
        return Err(error);
    }
    let cluster_id = Some(restored.cluster_id.to_string());
    let former = files::names(&folder.replaced())?.into_iter().max().map(|name| folder.replaced().join(name));
    print_summary(restored, former.as_deref())?;
    detachable(wait::follow(&folder.actor(), &WaitArgs::RESTORE, async || {
        folder.check_running()?;
        // The switch deletes the status of the previous cluster.
        let status = status::read(folder).unwrap_or_default();
        let done = status.cluster_id == cluster_id
            && (status.holds(ConditionType::Available) || status.holds(ConditionType::Asleep));
        Ok((status, done))
    }))
    .await
}

/// Loads the data into a work directory. The cluster is not affected.
async fn load(
    folder: &Folder,
    record: &RecordFile,
    origin: &Origin,
    place: &PlaceArgs,
) -> Result<(Work, Restored), CommandError> {
    let recovered = async || match origin {
        Origin::Survivor(..) => observe(folder).await.map(Some),
        _ => Ok(None),
    };
    let load = async || {
        let (programs, binaries) = place.programs(record).await?;
        let seen = status::read(folder).ok().and_then(|status| status.revision);
        let progress = Progress::new();
        let on_progress = |what, done, total| progress.show(what, done, total);
        let seed = restore::Request {
            origin,
            programs,
            binaries,
            first_port: first_port(folder, record, place),
            seen,
        };
        Ok(restore::load(folder, record, seed, &on_progress).await?)
    };
    stoppable(load_until_switch(recovered, load)).await
}

async fn observe(folder: &Folder) -> Result<World, CommandError> {
    let observed = ProcessPlatform::new(folder.clone(), Binaries::default(), 0).probe()?;
    Ok(look(observed, &mut Clients::new(Arc::new(Metrics::default())), Policy::default(), None).await)
}

fn print_summary(Restored { mut notes, .. }: Restored, former: Option<&Path>) -> Result<(), CommandError> {
    notes.extend(former.map(|path| {
        (
            "old data".into(),
            format!("moved to {}; delete it after you have checked the cluster", path.display()),
        )
    }));
    print_notes(&notes)
}
