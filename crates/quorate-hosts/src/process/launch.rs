//! Starting and stopping the processes of members.

use std::{
    fs::{self, File},
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use quorate_etcd::http::Http;
use quorate_member::{Addresses, Closing, Launch, Word, is_unheard, render};
use quorate_plan::{Admission, ClusterState, MemberName, Recipe, Side, Sides, transport::Listen};
use quorate_util::{
    files::{self, FileError},
    programs,
};
use rustix::process::Signal;
use tokio::process::Child;

use super::{
    Members, ProcessError,
    child::ProcessId,
    folder::MemberFolder,
    life::Life,
    observe::{client_url, member_names, running},
    ports, setup,
    state::{MemberFile, Ports},
    tls,
};

/// How long a process gets to end by itself before it is killed. Under load etcd takes up to 1.4 s (measured).
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a member that joins may take to say how far it is.
const READY_TIMEOUT: Duration = Duration::from_millis(500);
/// How often a process that shall end is looked at.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Members {
    /// Chooses the ports of a new member.
    pub(super) fn choose_ports(
        &self,
        first: u16,
        serial: u64,
        recipe: &Recipe,
    ) -> Result<Ports, ProcessError> {
        let taken = self.taken_ports()?;
        let secured = Sides::each(|side| recipe.transport.get(side).listen == Listen::Tls);
        ports::choose(first, serial, secured, &taken).ok_or(ProcessError::NoPorts(first))
    }

    /// Makes the folder of a new member; it appears whole or not at all.
    pub(crate) fn make_place(
        &self,
        name: &MemberName,
        ports: Ports,
        recipe: &Recipe,
    ) -> Result<(), ProcessError> {
        let folder = self.folder.member(name);
        let fresh = self.folder.members().join(format!(".{name}.new"));
        let file = MemberFile {
            name: name.clone(),
            version: recipe.version,
            created: Timestamp::now(),
            ports,
            options: recipe.options.clone(),
            transport: recipe.transport.clone(),
            admission: None,
            started: false,
            draining: None,
            returned: None,
        };
        fs::create_dir_all(&fresh).map_err(|error| FileError::io("creating", &fresh, error))?;
        files::write_yaml(&fresh.join("member.yaml"), &file)?;
        Ok(files::rename(&fresh, folder.root())?)
    }

    /// The flags that a member would be started with now, if its peers answer; `None` while it is not admitted, and when its
    /// file is lost or damaged.
    ///
    /// # Errors
    /// When what is recorded of it can't be read.
    pub fn flags(&self, name: &MemberName) -> Result<Option<Vec<String>>, ProcessError> {
        let (folder, file) = match self.member(name) {
            Err(ProcessError::File(FileError::Content { .. }) | ProcessError::NoSuchMember(_)) => {
                return Ok(None);
            }
            member => member?,
        };
        let flags = |admission| arguments(&folder, &file, admission, !file.started, true);
        Ok(file.admission.as_ref().map(flags))
    }

    fn taken_ports(&self) -> Result<Vec<Ports>, ProcessError> {
        let mut taken = Vec::new();
        for name in member_names(&self.folder)? {
            if let Some(file) = files::read_yaml::<MemberFile>(&self.folder.member(&name).file())? {
                taken.push(file.ports);
            }
        }
        Ok(taken)
    }

    /// Starts a member's process, unless it must not start.
    pub(super) fn launch(&self, name: &MemberName, check: bool) -> Result<(), ProcessError> {
        let (folder, mut file) = self.member(name)?;
        if let Some(process) = running(name, &folder) {
            tracing::info!(member = %name, pid = process.pid, "it runs already and is taken over");
            self.lives.lock().insert(name.clone(), Life::of(Some(process)));
            return Ok(());
        }
        let refuse = |why: String| ProcessError::NotStarted { name: name.clone(), why };
        let admission =
            file.admission.clone().ok_or_else(|| refuse("it was not admitted to the cluster yet".into()))?;
        guard(&folder, &file).map_err(refuse)?;
        let binaries = self.binaries.lock().clone();
        let binary = binaries.get(file.version).ok_or_else(|| refuse(binaries.missing(file.version)))?;
        setup::refuse_copy(name, &folder)?;
        ports::check(&file).map_err(refuse)?;
        self.prepare_certificates(&folder, &file).map_err(|error| refuse(error.to_string()))?;
        let errors = File::create(folder.stderr())
            .map_err(|error| FileError::io("creating", &folder.stderr(), error))?;
        let first_start = !file.started;
        // Written down before the start: whatever happens next, an empty folder of this member counts as lost data.
        file.started = true;
        files::write_yaml(&folder.file(), &file)?;
        let arguments = arguments(&folder, &file, &admission, first_start, check);
        if let Err(source) = self.spawn(binary, &arguments, &folder, &file, errors) {
            if first_start {
                // Nothing ran, so nothing was promised.
                file.started = false;
                files::write_yaml(&folder.file(), &file)?;
            }
            return Err(refuse(format!("{} could not be run: {source}", binary.display())));
        }
        if let Some(life) = self.lives.lock().get_mut(name) {
            life.unproven = first_start;
            life.joins = first_start && admission.state == ClusterState::Existing;
        }
        Ok(())
    }

    fn spawn(
        &self,
        binary: &std::path::Path,
        arguments: &[String],
        folder: &MemberFolder,
        file: &MemberFile,
        errors: File,
    ) -> std::io::Result<()> {
        let started = programs::command(binary, arguments)
            .current_dir(folder.root())
            .stdout(Stdio::null())
            .stderr(errors)
            .envs(&file.options.extra_env)
            .spawn()?;
        let pid = started.id().and_then(|pid| i32::try_from(pid).ok()).unwrap_or_default();
        // A process that ended already has no start time left to read; it is noticed as ended all the same.
        let process = ProcessId::of(pid, Timestamp::now()).ok();
        if let Some(process) = &process {
            // Without the file, the process is found by its name and folder.
            if let Err(error) = files::write_yaml(&folder.pid(), process) {
                tracing::warn!(member = %file.name, %error, "the pid could not be written down");
            }
        }
        let mut lives = self.lives.lock();
        let life = lives.entry(file.name.clone()).or_default();
        life.process = Some(process.unwrap_or_else(|| ProcessId::ended(pid, Timestamp::now())));
        life.blocked = None;
        life.stopping = false;
        drop(lives);
        self.reap(started);
        Ok(())
    }

    /// Waits for a child in the background: without that it would stay a zombie, and its end would go unnoticed.
    fn reap(&self, mut started: Child) {
        let ended = Arc::clone(&self.ended);
        tokio::spawn(async move {
            // Its exit code says nothing (a removed member ends with 0, 1 or 2), so only the end counts.
            let _ = started.wait().await;
            ended.notify_one();
        });
    }

    /// Stops a member that joined and has to be started again before it lets clients in: the pass that has begun does that.
    pub(crate) async fn end_unheard(&self) -> Result<(), ProcessError> {
        let joining = |(name, life): (&MemberName, &Life)| life.joins.then(|| name.clone());
        let names: Vec<_> = self.lives.lock().iter().filter_map(joining).collect();
        for name in names {
            let Ok((_, file)) = self.member(&name) else { continue };
            let readyz = format!("{}/readyz", file.ports.metrics_url());
            let word = Word::asked(&Http::new(), &readyz, READY_TIMEOUT).await;
            let credentials = self.credentials()?;
            let unheard = is_unheard(word, || Http::with(credentials), &client_url(&file)).await;
            if let (Some(_), Some(life)) = (unheard, self.lives.lock().get_mut(&name)) {
                life.joins = false;
            }
            if unheard == Some(true) {
                tracing::info!(member = %name, "it has caught up and lets no client in for seconds yet: it is started again");
                self.end_process(&name).await?;
            }
        }
        Ok(())
    }

    /// Ends a member's process: SIGTERM, on which etcd hands leadership over itself, and SIGKILL once it has closed its data or
    /// when SIGTERM does not help. For a second after that, it would only wait for its peers to hang up.
    pub(crate) async fn end_process(&self, name: &MemberName) -> Result<(), ProcessError> {
        let process = {
            let mut lives = self.lives.lock();
            let life = lives.entry(name.clone()).or_default();
            life.stopping = true;
            life.process.clone()
        };
        let folder = self.folder.member(name);
        let found = || running(name, &folder);
        let Some(process) = process.filter(ProcessId::alive).or_else(found) else { return Ok(()) };
        let failed = |source| ProcessError::NotStopped(name.clone(), source);
        let data = folder.data();
        let closing = Closing::of(&data);
        process.signal(Signal::TERM).map_err(failed)?;
        if !within(STOP_TIMEOUT, || !process.alive() || closing.done()).await {
            tracing::warn!(member = %name, "it did not end on SIGTERM and is killed");
        }
        process.signal(Signal::KILL).map_err(failed)?;
        within(STOP_TIMEOUT, || !process.alive()).await;
        Ok(())
    }
}

/// Whether something is so within this time.
async fn within(limit: Duration, done: impl Fn() -> bool) -> bool {
    let until = async {
        while !done() {
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(limit, until).await.is_ok()
}

/// A member never starts on an empty folder once it was started, nor on a folder with something in it before: under
/// its old ID it would vote again about what it forgot, and acknowledged writes could be lost.
fn guard(folder: &MemberFolder, file: &MemberFile) -> Result<(), String> {
    match (file.started, folder.data_present()) {
        (true, false) => Err("its data folder is empty although it was started before".into()),
        (false, true) => Err(format!(
            "its data folder {} has data although it was never started; move that away",
            folder.data().display()
        )),
        (true, true) | (false, false) => Ok(()),
    }
}

/// Where a member listens and is reached. Under both schemes, clients are told of both, and peers of the one that the
/// member list has at the first start.
fn addresses(file: &MemberFile, admission: &Admission) -> Addresses {
    let urls = |side| file.ports.urls(side, file.transport.get(side).listen);
    let listen = |side| file.ports.listening().urls(side, file.transport.get(side).listen).join(",");
    let (client, peer) = (urls(Side::Client), urls(Side::Peer));
    let told = admission.initial_cluster.iter().find(|one| one.name == file.name.0).map(|one| &one.url);
    let advertised = told.filter(|url| peer.contains(url)).or(peer.first());
    Addresses {
        listen_client_url: listen(Side::Client),
        advertise_client_url: client.join(","),
        advertise_peer_url: advertised.cloned().unwrap_or_default(),
        listen_peer_url: listen(Side::Peer),
        listen_metrics_url: file.ports.listening().metrics_url(),
    }
}

/// The flags of a member's etcd.
fn arguments(
    folder: &MemberFolder,
    file: &MemberFile,
    admission: &Admission,
    first_start: bool,
    initial_check: bool,
) -> Vec<String> {
    render(&Launch {
        name: &file.name,
        version: file.version,
        options: &file.options,
        admission,
        addresses: &addresses(file, admission),
        certificates: &tls::certificate_files(folder, file),
        data_dir: &folder.data().display().to_string(),
        log_file: Some(&folder.log().display().to_string()),
        first_start,
        initial_check,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::{binaries::Binaries, child::tests::stand_in, folder::Folder};

    #[tokio::test]
    async fn a_process_that_runs_already_is_taken_over() {
        let dir = tempfile::tempdir().unwrap();
        let members = Members::new(Folder::new(dir.path()), Binaries::default());
        let name = MemberName(format!("taken-{}", std::process::id()));
        let recipe = Recipe {
            version: "3.6.16".parse().unwrap(),
            options: Default::default(),
            transport: Default::default(),
        };
        members.make_place(&name, members.choose_ports(2379, 1, &recipe).unwrap(), &recipe).unwrap();
        // It was met before, without a process.
        members.lives.lock().entry(name.clone()).or_default();
        let mut process = stand_in(&name, members.folder.member(&name).root());
        members.launch(&name, false).unwrap();
        let known = members.lives.lock().get(&name).and_then(|life| life.process.clone());
        assert_eq!(known.map(|process| process.pid.unsigned_abs()), Some(process.id()));
        members.stop_all().await.unwrap();
        assert!(process.try_wait().unwrap().is_some(), "it is stopped with the others");
    }
}
