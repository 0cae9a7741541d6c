//! The life of a guard: wait until etcd may be started, start it, and end as it ends.

use std::{io, net::SocketAddr, path::PathBuf, pin::pin, process::ExitStatus, sync::Arc, time::Duration};

use quorate_etcd::http::Http;
use quorate_plan::{Admission, ClusterState};
use quorate_util::shutdown::StopSignals;
use tokio::{net::TcpListener, process::Child};

use super::{
    command, etcd, hand_over,
    judge::{Peers, Verdict},
    markers::Markers,
    names,
    peers::{self, PeerReport},
    protocol::{Assignment, Phase},
    readiness::Readiness,
    server,
    state::SharedState,
};
use crate::{Addresses, has_log, is_unheard};

/// How often a guard that does not start etcd looks again, and one that runs it looks at its data.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often the data are looked for after the first start. etcd needs longer to say anything to its peers that it
/// could forget.
pub(super) const FIRST_START_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How often an etcd that joins is asked whether it has caught up.
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What a guard is started with.
#[derive(Debug)]
pub struct Setup {
    /// What it is told about its member.
    pub assignment: Assignment,
    /// The etcd program.
    pub etcd: PathBuf,
    /// The member's volume.
    pub volume: PathBuf,
    /// The folder that lives as long as the Pod.
    pub pod_folder: PathBuf,
    /// The folder of the member's certificates.
    pub certificates: PathBuf,
    /// Where the guard answers.
    pub listen: SocketAddr,
    /// Where etcd listens and is reached.
    pub addresses: Addresses,
}

/// Why a guard can't do its work.
#[derive(Debug, thiserror::Error)]
pub enum GuardError {
    /// Its port can't be had.
    #[error("the guard cannot listen on {0}: {1}; choose another address with --listen")]
    Listen(SocketAddr, #[source] io::Error),
    /// It can't be told to stop.
    #[error("the guard cannot listen for signals: {0}")]
    Signals(#[source] io::Error),
    /// etcd can't be run.
    #[error("{path} could not be run: {1}; name its path as the command of the container `etcd` in spec.podTemplate", path = .0.display())]
    NotRun(PathBuf, #[source] io::Error),
    /// What became of etcd can't be learnt.
    #[error("the guard cannot wait for etcd: {0}")]
    Lost(#[source] io::Error),
}

/// That etcd may be started, and how.
pub(super) struct Ready {
    first: bool,
    initial_check: bool,
    /// Whether it forgets the other members before.
    alone: bool,
}

pub(super) struct Guard {
    pub(super) state: Arc<SharedState>,
    pub(super) etcd: PathBuf,
    pub(super) addresses: Addresses,
    pub(super) readiness: Arc<Readiness>,
}

/// Guards a member until it is told to stop or its etcd ends; gives the exit code that says which.
///
/// # Errors
/// When it can't do its work at all.
pub async fn run(setup: Setup) -> Result<u8, GuardError> {
    let Setup { assignment, etcd, volume, pod_folder, certificates, listen: address, addresses } = setup;
    let mut signals = StopSignals::listen().map_err(GuardError::Signals)?;
    let failed = |source| GuardError::Listen(address, source);
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    let state = Arc::new(SharedState::new(assignment, Markers::new(&volume, &pod_folder), certificates));
    let readiness = Arc::new(Readiness::new(Http::keeping(), command::readyz(&addresses)));
    let guard = Guard { state: Arc::clone(&state), etcd, addresses, readiness: Arc::clone(&readiness) };
    tokio::select! {
        ended = server::serve(listener, state, readiness) => {
            Err(failed(ended.err().unwrap_or_else(|| io::ErrorKind::ConnectionAborted.into())))
        }
        code = guard.live(&mut signals) => code,
    }
}

impl Guard {
    async fn live(&self, signals: &mut StopSignals) -> Result<u8, GuardError> {
        let ready = tokio::select! {
            biased;
            () = signals.received() => return Ok(0),
            ready = self.until_startable() => ready,
        };
        if ready.alone {
            let ended = tokio::select! {
                biased;
                () = signals.received() => return Ok(0),
                ended = self.forget_others(&ready) => ended?,
            };
            if let Some(status) = ended {
                tracing::warn!("etcd ended before it had forgotten the other members: {status}");
                return Ok(etcd::code(status));
            }
        }
        let source = self.state.assignment.restores.as_ref().filter(|_| ready.first);
        let ready = match source {
            None => ready,
            Some(source) => {
                tokio::select! {
                    biased;
                    () = signals.received() => return Ok(0),
                    () = self.restore(source) => {}
                }
                // etcd starts on data from now on, and that is the member's own.
                Ready { first: false, ..ready }
            }
        };
        let started = etcd::spawn(&self.etcd, &self.flags(&ready, &self.addresses));
        let mut child = started.map_err(|source| {
            self.take_back(ready.first);
            self.not_run(source)
        })?;
        self.readiness.open();
        self.state.show(Phase::Running, None);
        let mut seen = !ready.first;
        let ended = self.until_end(&mut child, &ready, signals, &mut seen).await;
        // Nothing was promised to anybody by a process that never had a log, for instance because of a bad flag.
        self.take_back(!seen && !has_log(&self.state.markers.data()));
        ended.map_err(GuardError::Lost).map(|status| status.map_or(0, etcd::code))
    }

    pub(super) fn not_run(&self, source: io::Error) -> GuardError {
        GuardError::NotRun(self.etcd.clone(), source)
    }

    /// Waits until etcd may be started, and marks that it is about to be.
    async fn until_startable(&self) -> Ready {
        let mut heard: Option<PeerReport> = None;
        let mut resolved = None;
        loop {
            let verdict = self.state.judge(heard.map_or(Peers::NotAsked, |heard| heard.peers));
            if let (Verdict::Ask | Verdict::Start { .. }, Err(why)) =
                (&verdict, self.state.certificates_due())
            {
                // What was never started may be told anew meanwhile.
                let first = verdict != Verdict::Start { first: false };
                self.rest(if first { Phase::Waiting } else { Phase::Refused }, why).await;
                continue;
            }
            match (verdict, heard.take()) {
                (Verdict::Start { first }, Some(heard)) => {
                    let alone = self.goes_on_alone();
                    // It is marked once its etcd has forgotten the others, or its data is there.
                    let later = alone || (first && self.state.assignment.restores.is_some());
                    let marked = if later { Ok(()) } else { self.mark(first) };
                    match marked {
                        Ok(()) => return Ready { first, initial_check: first || heard.quorum, alone },
                        Err(why) => self.rest(Phase::Refused, why).await,
                    }
                }
                // On its own data it starts whatever they say; whether they answer is asked for the sake of the check.
                (Verdict::Start { .. }, None) => {
                    heard = Some(self.ask(self.state.admission().as_ref()).await)
                }
                (Verdict::Ask, _) => heard = self.resolve_and_ask(&mut resolved).await,
                (Verdict::Wait(why), _) => self.rest(Phase::Waiting, why.into()).await,
                (Verdict::Refuse(why), _) => self.rest(Phase::Refused, why).await,
            }
        }
    }

    /// A client of the members, with the certificates that are there now.
    pub(super) fn http(&self) -> Http {
        Http::with(self.state.credentials())
    }

    /// Ends when an etcd that joins has caught up and yet lets no client in; never, if all is well.
    async fn unheard(&self) {
        let client_url = command::local(hand_over::first(&self.addresses.listen_client_url));
        loop {
            tokio::time::sleep(CATCH_UP_POLL_INTERVAL).await;
            match is_unheard(self.readiness.word().await, || self.http(), &client_url).await {
                None => {}
                Some(true) => return,
                Some(false) => std::future::pending().await,
            }
        }
    }

    pub(super) async fn rest(&self, phase: Phase, why: String) {
        self.state.show(phase, Some(why));
        tokio::select! {
            () = self.state.changed() => {}
            () = tokio::time::sleep(POLL_INTERVAL) => {}
        }
    }

    async fn ask(&self, admission: Option<&Admission>) -> PeerReport {
        peers::ask(&self.http(), &self.state.assignment, admission).await
    }

    /// Looks for the names that etcd will look for, once, then asks the peers; nothing when it was told anew meanwhile.
    async fn resolve_and_ask(&self, resolved: &mut Option<Admission>) -> Option<PeerReport> {
        let admission = self.state.admission();
        let found = async {
            if *resolved != admission {
                self.state.show(Phase::Resolving, None);
                let told =
                    admission.iter().flat_map(|one| &one.initial_cluster).map(|peer| peer.url.as_str());
                names::resolve(told.chain([self.state.assignment.peer_url.as_str()])).await;
                resolved.clone_from(&admission);
            }
            self.ask(admission.as_ref()).await
        };
        tokio::select! {
            () = self.state.changed() => None,
            heard = found => Some(heard),
        }
    }

    /// Marks that etcd is about to be started. What was started before needs no mark to be started again.
    pub(super) fn mark(&self, first: bool) -> Result<(), String> {
        match self.state.markers.mark(&self.state.mark()) {
            Err(error) if first => {
                Err(format!("it cannot be marked as started: {}", self.state.markers.refusal(&error)))
            }
            Err(error) => {
                tracing::warn!("the member cannot be marked as started: {error}");
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }

    fn take_back(&self, unproven: bool) {
        if unproven && let Err(error) = self.state.markers.unmark() {
            tracing::warn!("etcd made no data, and the member still counts as started: {error}");
        }
    }

    pub(super) fn flags(&self, ready: &Ready, addresses: &Addresses) -> Vec<String> {
        command::flags(
            &self.state.assignment,
            self.state.admission(),
            addresses,
            &self.state.markers.data(),
            self.state.certificates(),
            ready.first,
            ready.initial_check,
        )
    }

    /// How etcd ended by itself; nothing when it was told to.
    async fn until_end(
        &self,
        child: &mut Child,
        ready: &Ready,
        signals: &mut StopSignals,
        seen: &mut bool,
    ) -> io::Result<Option<ExitStatus>> {
        let mut present = true;
        let joins = |one: Admission| one.state == ClusterState::Existing;
        let mut joins = ready.first && self.state.admission().is_some_and(joins);
        let mut unheard = pin!(self.unheard());
        loop {
            tokio::select! {
                () = signals.received() => break,
                status = child.wait() => {
                    let status = status?;
                    tracing::warn!("etcd ended: {status}");
                    return Ok(Some(status));
                }
                () = &mut unheard, if joins => {
                    joins = false;
                    tracing::info!("etcd has caught up and lets no client in for seconds yet: it is started again");
                    etcd::end(child, &self.state.markers.data()).await;
                    // Emptied at this very moment: the next guard knows what to do.
                    if !self.state.markers.present() {
                        return Ok(None);
                    }
                    let again = Ready { first: false, ..*ready };
                    *child = etcd::spawn(&self.etcd, &self.flags(&again, &self.addresses))?;
                }
                () = tokio::time::sleep(if *seen { POLL_INTERVAL } else { FIRST_START_POLL_INTERVAL }) => {
                    let now = self.state.markers.present();
                    *seen |= now;
                    if *seen && present && !now {
                        tracing::error!("the data folder was emptied while etcd runs; the member has to be replaced");
                    }
                    present = now || !*seen;
                }
            }
        }
        self.state.show(Phase::Stopping, None);
        hand_over::hand_over(&self.http(), &self.addresses).await;
        etcd::end(child, &self.state.markers.data()).await;
        Ok(None)
    }
}
