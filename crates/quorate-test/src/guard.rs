//! Real guards on loopback, each with its own directories and a real etcd. All processes are killed on drop.

use std::{
    fs::{self, File},
    io::{Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
};

use quorate_etcd::{Endpoint, MemberClient, http::Http};
use quorate_member::guard::protocol::{ASSIGNMENT, Assignment, GuardReport, Phase, Start};
use quorate_plan::{Admission, ClusterState, MemberName, Peer};
use rustix::process::{Pid, Signal, kill_process};

use crate::{
    MILLIS, SECONDS,
    etcd::{Binary, http_status, wait_until},
    ports::free_port,
    up::{processes_below, quorate_path},
};

/// One member with its guard.
pub struct Guard {
    pub assignment: Assignment,
    pub volume: PathBuf,
    pub pod: PathBuf,
    /// The directory with the member's certificates.
    pub certificates: PathBuf,
    address: String,
    metrics_url: String,
    binary: Binary,
    child: Option<Child>,
}

impl Guard {
    /// Allocates ports and directories for a member without starting it. The member advertises a host name
    /// and listens on an IP address.
    pub fn prepare(binary: &Binary, name: &str, parent: &Path) -> Self {
        let volume = parent.join(name).join("volume");
        let pod = parent.join(name).join("pod");
        fs::create_dir_all(&volume).unwrap();
        fs::create_dir_all(&pod).unwrap();

        let url = || format!("http://localhost:{}", free_port());
        Self {
            assignment: Assignment {
                name: MemberName(name.into()),
                uid: format!("uid-of-{name}"),
                version: binary.version,
                options: Default::default(),
                transport: Default::default(),
                peer_url: url(),
                second_peer_url: None,
                client_url: url(),
                // Nothing listens here. These members find each other through the URLs in their admission.
                peers: "127.0.0.77".into(),
                admission: None,
                started: false,
                is_sole_volume: false,
                restores: None,
            },
            certificates: parent.join(name).join("certificates"),
            volume,
            pod,
            address: format!("127.0.0.1:{}", free_port()),
            metrics_url: format!("http://127.0.0.1:{}", free_port()),
            binary: binary.clone(),
            child: None,
        }
    }

    /// Starts the guard.
    pub fn start(&mut self) {
        let log = File::options().create(true).append(true).open(self.log_path()).unwrap();
        let listen = |url: &str| url.replace("localhost", "127.0.0.1");
        let mut child = Command::new(quorate_path())
            .args(["member", "run", "--listen", &self.address])
            .args(["--client-listen", &listen(&self.assignment.client_url)])
            .args(["--peer-listen", &listen(&self.assignment.peer_url)])
            .args(["--metrics-listen", &self.metrics_url])
            .args([Path::new("--etcd"), &self.binary.path, Path::new("--volume"), &self.volume])
            .args([Path::new("--pod-folder"), &self.pod, Path::new("--certificates"), &self.certificates])
            .env(ASSIGNMENT, serde_json::to_string(&self.assignment).unwrap())
            // The guard must remove this variable, because etcd does not start if it shadows a flag.
            .env("ETCD_NAME", "another")
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();

        // If etcd rejects its flags, the guard can exit before the first request.
        wait_until("the guard responds", || self.state().is_some() || child.try_wait().unwrap().is_some());
        self.child = Some(child);
    }

    /// Returns the PID of the guard.
    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("the guard runs").id()
    }

    fn log_path(&self) -> PathBuf {
        self.pod.with_extension("log")
    }

    /// Returns the combined output of the guard and its etcd.
    pub fn log(&self) -> String {
        fs::read_to_string(self.log_path()).unwrap_or_default()
    }

    /// Returns the state that the guard reports, or `None` if it does not respond.
    pub fn state(&self) -> Option<GuardReport> {
        let (status, body) = self.request("GET /state", &[], "")?;
        assert_eq!(status, 200, "{body}");
        Some(GuardReport::from_json(body.as_bytes()).unwrap().unwrap())
    }

    /// Waits until the guard reports the given phase.
    pub fn wait_phase(&self, phase: Phase) -> GuardReport {
        let mut state = None;
        let description = format!("{} to be {phase:?}", self.assignment.name);
        wait_until(&description, || {
            state = self.state();
            state.as_ref().is_some_and(|state| state.phase == phase)
        });
        state.unwrap()
    }

    /// Returns whether etcd is a ready voter.
    pub fn is_ready(&self) -> bool {
        http_status(&format!("{}/readyz", self.metrics_url)) == Some(200)
    }

    /// Waits until etcd is a ready voter.
    pub fn wait_ready(&self) {
        wait_until(&format!("{} to be ready", self.assignment.name), || self.is_ready());
    }

    /// Sends an HTTP request to the guard and returns the status code and the body.
    pub fn request(&self, description: &str, headers: &[&str], body: &str) -> Option<(u16, String)> {
        let mut stream = TcpStream::connect(&self.address).ok()?;
        stream.set_read_timeout(Some(SECONDS(15))).ok()?;

        let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
        let length = body.len();
        let address = &self.address;
        write!(
            stream,
            "{description} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nContent-Length: {length}\r\n{headers}\r\n{body}"
        )
        .ok()?;

        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        let (head, body) = response.split_once("\r\n\r\n")?;
        let status = head.split(' ').nth(1)?.parse().ok()?;
        Some((status, body.to_owned()))
    }

    /// Tells the guard to start etcd.
    pub fn request_start(&self, admission: &Admission) -> (u16, String) {
        let body = serde_json::to_string(&Start { admission: admission.clone() }).unwrap();
        self.request("POST /start", &[&self.bearer()], &body).unwrap()
    }

    /// Returns the `Authorization` header that the guard accepts.
    pub fn bearer(&self) -> String {
        format!("Authorization: Bearer {}", self.assignment.uid)
    }

    /// Returns the PID of the guard's etcd.
    pub fn etcd(&self) -> Option<i32> {
        processes_below(&self.volume).first().copied()
    }

    pub fn signal_etcd(&self, signal: Signal) {
        kill_process(Pid::from_raw(self.etcd().unwrap()).unwrap(), signal).unwrap();
    }

    /// Sends a signal to the guard, not to its etcd.
    pub fn signal(&self, signal: Signal) {
        let pid = self.child.as_ref().unwrap().id();
        kill_process(Pid::from_raw(pid as i32).unwrap(), signal).unwrap();
    }

    /// Waits until the guard exits.
    pub fn wait_exit(&mut self) -> ExitStatus {
        let mut child = self.child.take().unwrap();
        let mut status = None;
        wait_until(&format!("the guard of {} to exit", self.assignment.name), || {
            status = child.try_wait().unwrap();
            status.is_some()
        });

        assert_eq!(self.etcd(), None, "etcd must exit before its guard");
        status.unwrap()
    }

    /// Kills the guard and the processes that it started, as when its container is killed.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        self.child.take().unwrap().wait().unwrap();

        wait_until("the guard's processes have exited", || {
            let Some(pid) = self.etcd().and_then(Pid::from_raw) else {
                return true;
            };

            // A process may have exited since it was listed.
            let _ = kill_process(pid, Signal::KILL);
            false
        });
    }

    /// Stops the guard and with it etcd, as Kubernetes does.
    pub fn stop(&mut self) {
        self.signal(Signal::TERM);
        assert_eq!(self.wait_exit().code(), Some(0), "{}", self.log());
    }

    /// Returns etcd's data directory.
    pub fn data(&self) -> PathBuf {
        self.volume.join("data")
    }

    /// Empties the Pod's ephemeral directory, as when the Pod is recreated.
    pub fn forget_pod(&self) {
        fs::remove_dir_all(&self.pod).unwrap();
        fs::create_dir(&self.pod).unwrap();
    }

    /// Returns a client of the guard's etcd.
    pub fn client(&self) -> MemberClient {
        let endpoint = Endpoint {
            client_url: self.assignment.client_url.clone(),
            peer_url: self.assignment.peer_url.clone(),
            metrics_url: Some(self.metrics_url.clone()),
        };
        MemberClient::new(endpoint, Http::new(), None)
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }

        // The killed guard may have left an orphaned child.
        std::thread::sleep(MILLIS(10));
        for pid in processes_below(&self.volume).into_iter().filter_map(Pid::from_raw) {
            let _ = kill_process(pid, Signal::KILL);
        }
    }
}

/// Returns the admission with which these members form or join one cluster.
pub fn admission(state: ClusterState, guards: &[Guard]) -> Admission {
    let initial_cluster = guards
        .iter()
        .map(|guard| Peer { name: guard.assignment.name.0.clone(), url: guard.assignment.peer_url.clone() })
        .collect();
    Admission { state, initial_cluster, token: "demo-1".into(), id: None }
}

/// Starts three members and waits until they are ready.
pub fn cluster(binary: &Binary, parent: &Path) -> (Vec<Guard>, Admission) {
    let mut guards: Vec<_> = ["a", "b", "c"].map(|name| Guard::prepare(binary, name, parent)).into();
    let admission = admission(ClusterState::New, &guards);

    for guard in &mut guards {
        guard.start();
        assert_eq!(guard.request_start(&admission).0, 200);
    }
    for guard in &guards {
        guard.wait_ready();
    }

    (guards, admission)
}
