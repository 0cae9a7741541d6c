//! Starts and stops the processes of members.

use std::{
    fs::{self, File},
    io::ErrorKind,
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use jiff::Timestamp;
use quorate_etcd::http::Http;
use quorate_member::{
    Addresses, DatabaseCloseWatch, EtcdReadiness, Launch, clean_stop, data::contents, is_unresponsive, render,
};
use quorate_plan::{
    Admission, ClusterState, Contents, MemberName, MemberTemplate, Side, Sides, initial_check::Start,
    transport::Listen,
};
use quorate_util::{
    files::{self, FileError},
    subprocess,
};
use rustix::process::Signal;
use tokio::process::{Child, Command};

use super::{
    Members, SupervisorError,
    child::ProcessId,
    cluster_dir::MemberDir,
    network::MemberAddresses,
    observe::{readable_members, running},
    ports,
    process_state::{ProcessState, crash::Stderr},
    state::{MemberFile, Ports},
    tls,
};

/// How long a process has to exit before it is killed. etcd was measured to take up to 1.4 s under load.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout for the readiness check of a joining member.
const READY_TIMEOUT: Duration = Duration::from_millis(500);
/// The timeout for the liveness check before a stop.
const LIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often a stopping process is polled.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What the caller of a start knows about etcd's initial corruption check.
#[derive(Debug, Clone, Copy)]
pub(crate) struct InitialCheck {
    /// Whether a quorum of the member's peers responds.
    pub has_quorum: bool,
    /// Whether the spec asks for the check even after a clean stop.
    pub is_required: bool,
}

impl Members {
    /// Chooses the ports of a new member.
    pub(crate) fn choose_ports(
        &self,
        first: u16,
        serial: u64,
        template: &MemberTemplate,
    ) -> Result<Ports, SupervisorError> {
        let taken: Vec<_> = readable_members(&self.dir)?.into_iter().map(|(_, file)| file.ports).collect();
        let secured = Sides::each(|side| template.transport.get(side).listen == Listen::Tls);
        ports::choose(first, serial, secured, &taken).ok_or(SupervisorError::NoPorts(first))
    }

    /// Atomically creates the directory of a new member.
    pub(crate) fn create_member_dir(
        &self,
        name: &MemberName,
        ports: Ports,
        template: &MemberTemplate,
    ) -> Result<(), SupervisorError> {
        let member_dir = self.dir.member(name);
        let fresh = self.dir.members().join(format!(".{name}.new"));
        let file = new_member_file(name, ports, template);

        fs::create_dir_all(&fresh).map_err(|error| FileError::io("creating", &fresh, error))?;
        files::write_private_yaml(&fresh.join("member.yaml"), &file)?;
        Ok(files::rename(&fresh, member_dir.root())?)
    }

    /// Returns the flags that a member would be started with if its peers are reachable. Returns `None` if
    /// the member has not been admitted, or if its `member.yaml` is missing or corrupt.
    ///
    /// # Errors
    /// Returns an error if `member.yaml` cannot be read.
    pub fn flags(&self, name: &MemberName) -> Result<Option<Vec<String>>, SupervisorError> {
        let (dir, file) = match self.member(name) {
            Err(SupervisorError::File(FileError::Content { .. }) | SupervisorError::NoSuchMember(_)) => {
                return Ok(None);
            }
            member => member?,
        };

        let site = MemberAddresses::for_member(&dir, &file)?;
        let Some(admission) = &file.admission else {
            return Ok(None);
        };
        Ok(Some(arguments(&dir, &file, &site, admission, !file.started, true)))
    }

    /// Starts a member's process if that is safe, or adopts the process if it is already running.
    pub(super) fn launch(&self, name: &MemberName, check: InitialCheck) -> Result<(), SupervisorError> {
        let (dir, mut file) = self.member(name)?;
        if let Some(process) = running(name, &dir)? {
            tracing::info!(member = %name, pid = process.pid, "adopted running etcd process");
            self.process_states
                .lock()
                .insert(name.clone(), ProcessState::new(Some(process)));
            return Ok(());
        }

        let refuse = |reason: String| SupervisorError::NotStarted { name: name.clone(), reason };
        let check = self.describe_start(&file, check).runs_check();
        check_data_dir(&dir, &file).map_err(refuse)?;
        let site = MemberAddresses::for_member(&dir, &file)?;
        let command = self.start_command(&dir, &file, &site, check)?;
        let binary = command.as_std().get_program().to_owned();
        super::observe::refuse_copy(name, &dir)?;
        ports::check(&site, &file.transport, &[]).map_err(refuse)?;

        self.prepare_certificates(&dir, &file)
            .map_err(|error| refuse(error.to_string()))?;
        let stderr = Stderr::replace(&dir)?;
        super::log_tail::begin_run(&dir.log())
            .map_err(|error| FileError::io("writing", &dir.log(), error))?;
        // Without this file, a restore only needs `--etcd`.
        let _ = fs::write(dir.binary(), binary.as_encoded_bytes());

        let first_start = !file.started;
        // Recorded before the start, so that whatever happens next, an empty data directory counts as lost
        // data.
        file.started = true;
        files::write_private_yaml(&dir.file(), &file)?;

        if let Err(source) = self.spawn(command, &dir, &file, stderr) {
            if first_start {
                // etcd never ran, so it cannot have voted or acknowledged a write.
                file.started = false;
                files::write_private_yaml(&dir.file(), &file)?;
            }
            return Err(refuse(format!("cannot run {}: {source}", binary.display())));
        }

        let joins_cluster = file
            .admission
            .is_some_and(|admission| admission.state == ClusterState::Existing);
        if let Some(process_state) = self.process_states.lock().get_mut(name) {
            process_state.unproven = first_start;
            process_state.has_trusted_data = false;
            process_state.joins = first_start && joins_cluster;
        }
        Ok(())
    }

    /// Consumes the record of a clean stop.
    fn describe_start(&self, file: &MemberFile, check: InitialCheck) -> Start {
        let name = &file.name;
        Start {
            is_first: !file.started,
            has_quorum: check.has_quorum,
            is_required: check.is_required,
            was_stopped_cleanly: clean_stop::take(&self.dir.member(name).data()),
            has_trusted_data: self
                .process_states
                .lock()
                .get(name)
                .is_some_and(|state| state.has_trusted_data),
        }
    }

    /// Returns the command that starts a member. Its trial runs the same command.
    pub(super) fn start_command(
        &self,
        dir: &MemberDir,
        file: &MemberFile,
        site: &MemberAddresses,
        check: bool,
    ) -> Result<Command, SupervisorError> {
        let refuse = |reason| SupervisorError::NotStarted { name: file.name.clone(), reason };
        let Some(admission) = &file.admission else {
            return Err(refuse("it has not been admitted to the cluster yet".into()));
        };

        let binaries = self.binaries.lock().clone();
        let binary = binaries
            .for_member(file.version, &dir.data())
            .map_err(|error| match error.kind() {
                ErrorKind::TimedOut => {
                    FileError::io("running `etcd --version` for", dir.root(), error).into()
                }
                _ => refuse(error.to_string()),
            })?;

        let mut command =
            subprocess::command(binary, &arguments(dir, file, site, admission, !file.started, check));
        command.current_dir(dir.root()).envs(&file.options.extra_env);
        Ok(command)
    }

    fn spawn(
        &self,
        mut command: Command,
        member_dir: &MemberDir,
        file: &MemberFile,
        stderr: File,
    ) -> std::io::Result<()> {
        let child = command.stdout(Stdio::null()).stderr(stderr).spawn()?;
        let pid = child.id().unwrap_or_default().cast_signed();

        // A process that has already exited has no start time to read. Its exit is still detected.
        #[expect(
            clippy::disallowed_methods,
            reason = "the next start adopts a process that was not identified"
        )]
        let process = ProcessId::from_pid(pid, Timestamp::now()).ok().flatten();
        if let Some(process) = &process {
            // Without the PID file, the process is found by its name and working directory.
            if let Err(error) = files::write_yaml(&member_dir.pid(), process) {
                tracing::warn!(member = %file.name, %error, "failed to write the PID file");
            }
        }

        let exit_requested = Arc::new(AtomicBool::new(false));
        let mut process_states = self.process_states.lock();
        let process_state = process_states.entry(file.name.clone()).or_default();
        process_state.process = Some(process.unwrap_or_else(|| ProcessId::exited(pid, Timestamp::now())));
        process_state.count_oom_kills();
        process_state.blocked = None;
        process_state.stopping = false;
        process_state.exit_requested = Some(Arc::clone(&exit_requested));
        drop(process_states);

        self.reap(child, file.name.clone(), exit_requested);
        Ok(())
    }

    /// Waits for a child in the background, so that it does not remain a zombie and its exit is noticed.
    fn reap(&self, mut child: Child, name: MemberName, exit_requested: Arc<AtomicBool>) {
        let exited = Arc::clone(&self.exited);
        let stderr = Stderr::open(&self.dir.member(&name));

        tokio::spawn(async move {
            // A removed member exits with 0, 1 or 2.
            #[expect(clippy::disallowed_methods, reason = "the status decides nothing")]
            let status = child.wait().await.ok();
            if !exit_requested.load(Ordering::Relaxed) {
                stderr.log_exit(&name, status);
            }
            exited.notify_one();
        });
    }

    /// Stops each joining member that has caught up but needs a restart before it accepts clients. The
    /// current pass then starts it again.
    pub(crate) async fn stop_stalled_joiners(&self) -> Result<(), SupervisorError> {
        let joiners: Vec<_> = self
            .process_states
            .lock()
            .iter()
            .filter(|(_, state)| state.joins)
            .map(|(name, _)| name.clone())
            .collect();

        for name in joiners {
            self.stop_if_stalled(&name).await?;
        }
        Ok(())
    }

    async fn stop_if_stalled(&self, name: &MemberName) -> Result<(), SupervisorError> {
        let Ok((dir, file)) = self.member(name) else {
            return Ok(());
        };
        let Ok(site) = MemberAddresses::for_member(&dir, &file) else {
            return Ok(());
        };

        let readyz = format!("{}/readyz", site.metrics_url());
        let readiness = EtcdReadiness::probe(&Http::new(), &readyz, READY_TIMEOUT).await;
        let credentials = self.credentials()?;
        let client_url = site.endpoint(&file.transport).client_url;
        let Some(is_stalled) = is_unresponsive(readiness, || Http::with(credentials), &client_url).await
        else {
            return Ok(());
        };

        if let Some(process_state) = self.process_states.lock().get_mut(name) {
            process_state.joins = false;
            process_state.has_trusted_data = is_stalled;
        }

        if is_stalled {
            tracing::info!(member = %name, "restarting etcd, which caught up but accepts no clients");
            self.stop_process(name).await?;
        }
        Ok(())
    }

    /// Stops a member's process. Sends SIGTERM, which makes etcd transfer leadership, and then SIGKILL once
    /// etcd has closed its data files or the timeout has passed. After closing its files, etcd would only
    /// spend another second waiting for its peers to disconnect.
    pub(crate) async fn stop_process(&self, name: &MemberName) -> Result<(), SupervisorError> {
        let process = {
            let mut process_states = self.process_states.lock();
            let process_state = process_states.entry(name.clone()).or_default();
            process_state.request_exit();
            process_state.process.clone()
        };

        let member_dir = self.dir.member(name);
        let process = match process.filter(ProcessId::is_alive) {
            None => running(name, &member_dir)?,
            known => known,
        };
        let Some(process) = process else {
            return Ok(());
        };

        let failed = |source| SupervisorError::NotStopped(name.clone(), source);
        let was_serving = self.is_serving(name).await;

        let data = member_dir.data();
        let closing = DatabaseCloseWatch::new(&data);
        process.signal(Signal::TERM).map_err(failed)?;
        let has_closed = wait_until(STOP_TIMEOUT, || !process.is_alive() || closing.done()).await;
        if !has_closed {
            tracing::warn!(member = %name, "etcd did not exit after SIGTERM; sending SIGKILL");
        } else if was_serving {
            clean_stop::record(&data);
        }

        process.signal(Signal::KILL).map_err(failed)?;
        wait_until(STOP_TIMEOUT, || !process.is_alive()).await;
        Ok(())
    }

    /// Returns whether etcd has finished its start and reads its data. Unlike readiness, that needs no quorum.
    async fn is_serving(&self, name: &MemberName) -> bool {
        let Ok((dir, file)) = self.member(name) else {
            return false;
        };
        let Ok(site) = MemberAddresses::for_member(&dir, &file) else {
            return false;
        };

        let livez = format!("{}/livez", site.metrics_url());
        matches!(Http::new().get(&livez, LIVE_TIMEOUT).await, Ok(reply) if reply.status == 200)
    }
}

/// Returns the record of a member that is only reserved.
pub(super) fn new_member_file(name: &MemberName, ports: Ports, template: &MemberTemplate) -> MemberFile {
    MemberFile {
        name: name.clone(),
        version: template.version,
        created: Timestamp::now(),
        ports,
        options: template.options.clone(),
        transport: template.transport.clone(),
        admission: None,
        started: false,
        draining: None,
        returned: None,
    }
}

/// Polls `done` and returns whether it became true within `limit`.
async fn wait_until(limit: Duration, done: impl Fn() -> bool) -> bool {
    let until = async {
        while !done() {
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(limit, until).await.is_ok()
}

/// Refuses to start a member on an empty data directory after its first start, or on existing data before its
/// first start. A member that lost its data would vote again under its old ID, and acknowledged writes could
/// be lost.
fn check_data_dir(member_dir: &MemberDir, file: &MemberFile) -> Result<(), String> {
    let has_data = match contents(&member_dir.data()) {
        Contents::Unreadable(error) => return Err(error),
        contents => contents != Contents::Absent,
    };

    if file.started && !has_data {
        return Err("its data directory is empty, although it has been started before".into());
    }
    if !file.started && has_data {
        return Err(format!(
            "its data directory {} contains data, although it has never been started; move the data away",
            member_dir.data().display()
        ));
    }

    Ok(())
}

/// Returns a member's listen and advertise URLs. A member that listens with and without TLS advertises both
/// URLs to clients. To peers it advertises the URL that the member list had at its first start.
fn addresses(file: &MemberFile, site: &MemberAddresses, admission: &Admission) -> Addresses {
    let urls = |side| site.urls(side, file.transport.get(side).listen);
    let listen = |side| site.listen_urls(side, file.transport.get(side).listen);
    let client = urls(Side::Client);
    let peer = urls(Side::Peer);

    let admitted_url = admission
        .initial_cluster
        .iter()
        .find(|entry| entry.name == file.name.0)
        .map(|entry| &entry.url);
    let advertised = admitted_url.filter(|url| peer.contains(url)).or(peer.first());

    Addresses {
        listen_client_url: listen(Side::Client),
        advertise_client_url: client.join(","),
        advertise_peer_url: advertised.cloned().unwrap_or_default(),
        listen_peer_url: listen(Side::Peer),
        listen_metrics_url: site.listen_metrics_urls(),
    }
}

/// Returns the command-line flags of a member's etcd.
fn arguments(
    member_dir: &MemberDir,
    file: &MemberFile,
    site: &MemberAddresses,
    admission: &Admission,
    first_start: bool,
    initial_check: bool,
) -> Vec<String> {
    let mut flags = render(&Launch {
        name: &file.name,
        version: file.version,
        options: &file.options,
        admission,
        addresses: &addresses(file, site, admission),
        certificates: &tls::certificate_files(member_dir, file),
        data_dir: &member_dir.data().display().to_string(),
        // etcd reads this flag as a list of URLs, so the path is relative to its working directory.
        log_file: Some(MemberDir::LOG),
        first_start,
        initial_check,
    });

    if site.network.optional_client_certificates {
        // Each of these flags makes etcd require a client certificate.
        flags.retain(|flag| {
            !flag.starts_with("--trusted-ca-file=") && !flag.starts_with("--client-cert-auth=")
        });
    }

    flags
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::supervisor::{binaries::Binaries, child::tests::spawn_fake_member, cluster_dir::ClusterDir};

    #[tokio::test]
    async fn a_running_process_is_adopted() {
        let dir = tempfile::tempdir().unwrap();
        let members = Members::new(ClusterDir::new(dir.path()), Binaries::default());
        let name = MemberName(format!("taken-{}", std::process::id()));
        let template = MemberTemplate {
            version: "3.6.16".parse().unwrap(),
            options: Default::default(),
            transport: Default::default(),
        };
        members
            .create_member_dir(&name, members.choose_ports(2379, 1, &template).unwrap(), &template)
            .unwrap();
        // The member was observed earlier, without a process.
        members.process_states.lock().entry(name.clone()).or_default();
        let mut process = spawn_fake_member(&name, members.dir.member(&name).root());
        members
            .launch(&name, InitialCheck { has_quorum: false, is_required: false })
            .unwrap();
        let known = members
            .process_states
            .lock()
            .get(&name)
            .and_then(|process_state| process_state.process.clone());
        assert_eq!(known.map(|process| process.pid.unsigned_abs()), Some(process.id()));
        members.stop_all().await.unwrap();
        assert!(process.try_wait().unwrap().is_some(), "it is stopped with the others");
    }
}
