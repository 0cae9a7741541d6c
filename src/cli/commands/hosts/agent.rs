//! `quorate host run`: runs the agent with logging, metrics, signal handling and scheduled backups.

use std::{
    convert::Infallible,
    ffi::{OsStr, OsString},
    fmt,
    future::pending,
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use clap::Args;
use parking_lot::Mutex;
use quorate_standalone::{
    hosts::{
        ChangeRequest, HostsError,
        admin::Admin,
        agent::Agent,
        host_dir::{AGENT, ETCD_BINARY_DIR, HostDir},
    },
    supervisor::{Members, binaries::Binaries, cluster_dir::ClusterDir},
};
use quorate_telemetry::{
    http::Monitored,
    logs::{self, LogFormat, LogWriter},
    metrics::Metrics,
};
use quorate_util::shutdown::StopSignals;
use tokio::{net::TcpListener, time::timeout};
use tracing::{info, warn};

use crate::cli::{metrics_server, ui::exit::CommandError};

/// How long to wait until the member can be stopped safely. The compose file's grace period is one minute.
const SAFE_STOP_TIMEOUT: Duration = Duration::from_secs(40);
/// How long to wait for etcd to confirm that this agent has resigned as the leading agent.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(2);

/// The arguments of `quorate host run`.
#[derive(Debug, Args)]
pub(crate) struct RunArgs {
    /// The agent's state directory, which must exist.
    #[arg(long, default_value = AGENT, value_name = "DIR")]
    dir: PathBuf,
    /// The address to serve /metrics, /healthz and /readyz on, such as 0.0.0.0:9180.
    // Parsed later, so that a mistake in it does not keep the agent from starting etcd.
    #[arg(long, env = "QUORATE_HTTP", value_name = "ADDRESS")]
    http: Option<OsString>,
    /// Stop the member gracefully before exiting. Use this in a container, where etcd exits with the agent.
    #[arg(long)]
    stop_member: bool,
    /// Only stop the member, after the agent has exited (entry point of quorate-shutdown.service).
    #[arg(long, hide = true, conflicts_with = "stop_member")]
    shutdown: bool,
}

pub(super) async fn run(args: RunArgs, format: LogFormat) -> Result<(), CommandError> {
    logs::init(format, LogWriter(None));
    let dir = HostDir(ClusterDir::new(&args.dir));
    if args.shutdown {
        Members::new(dir.0, Binaries::default()).stop_all().await?;
        info!("etcd is stopped");
        return Ok(());
    }

    let mut signals = StopSignals::listen()?;
    let agent = Agent::open(dir.clone(), ETCD_BINARY_DIR.into())?;
    let stopped = async {
        signals.received().await;
        if !args.stop_member {
            return;
        }

        let result = timeout(SAFE_STOP_TIMEOUT, stop_safely(&agent, &dir)).await;
        if !matches!(result, Ok(Ok(()))) {
            warn!("cannot stop the member safely, stopping it anyway");
        }
    };

    tokio::select! {
        Err(error) = agent.run() => return Err(error.into()),
        never = serve_pages(args.http.as_deref(), &agent, &dir) => match never {},
        () = Box::pin(stopped) => {}
    }

    // If resigning fails, the lease expires on its own.
    let _ = timeout(RESIGN_TIMEOUT, agent.resign()).await;
    if args.stop_member {
        agent.stop_member().await?;
    }
    Ok(())
}

/// Serves the HTTP endpoints whenever their address is usable.
async fn serve_pages(address: Option<&OsStr>, agent: &Agent, dir: &HostDir) -> Infallible {
    let Some(address) = address.filter(|address| !address.is_empty()) else {
        return pending().await;
    };

    let address = address.to_string_lossy();
    let listen = async || -> Result<TcpListener, Box<dyn std::error::Error>> {
        let address: SocketAddr = address.parse()?;
        if dir.ports()?.contains(&address.port()) {
            return Err("etcd or the agent needs this port".into());
        }
        Ok(TcpListener::bind(address).await?)
    };

    let advice = "set QUORATE_HTTP to a free address such as 0.0.0.0:9180";
    let bind = async || {
        listen()
            .await
            .map_err(|error| format!("cannot listen on {address}: {error}; {advice}"))
    };

    metrics_server::serve(bind, Pages(Arc::clone(&agent.metrics)), agent.failures()).await
}

/// Stops the member by requesting a restart, so that the reconciler first checks the quorum, drains clients
/// and transfers leadership.
async fn stop_safely(agent: &Agent, dir: &HostDir) -> Result<(), HostsError> {
    let Some(member) = agent.member() else {
        return Ok(());
    };

    let admin = Admin::open(dir.clone())?;
    tokio::select! {
        biased;
        () = agent.wait_for_member_exit() => Ok(()),
        Err(error) = admin.request_change(ChangeRequest::Restart(vec![member])) => Err(error),
    }
}

/// The agent's HTTP endpoints. The agent runs on a single thread, so any response shows that it is healthy.
#[derive(Clone)]
struct Pages(Arc<Mutex<Arc<Metrics>>>);

impl Monitored for Pages {
    fn metrics(&self) -> Result<String, fmt::Error> {
        self.0.lock().render()
    }

    fn healthy(&self) -> Result<(), String> {
        Ok(())
    }

    fn ready(&self) -> Result<(), String> {
        Ok(())
    }
}
