//! `quorate host run`: runs the agent with logging, metrics, signal handling and scheduled backups.

use std::{fmt, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use clap::Args;
use futures::future::OptionFuture;
use parking_lot::Mutex;
use tokio::time::timeout;
use tracing::warn;

use crate::{
    cli::{exit::CommandError, up::listen},
    hosts::{
        HostsError, Wish,
        admin::Admin,
        agent::Agent,
        folder::{AGENT, HostFolder, PROGRAMS},
    },
    process::folder::Folder,
    shutdown::StopSignals,
    telemetry::{
        http::{self, Program},
        logs::{self, Above, LogFormat},
        metrics::Metrics,
    },
};

/// How long to wait until the member can be stopped safely. The compose file's grace period is one minute.
const SAFE_STOP_TIMEOUT: Duration = Duration::from_secs(40);
/// How long to wait for etcd to confirm that this agent has resigned as the leading agent.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(2);

/// The arguments of `quorate host run`.
#[derive(Debug, Args)]
pub struct RunArgs {
    /// The agent's state directory, which must exist.
    #[arg(long, default_value = AGENT, value_name = "DIR")]
    dir: PathBuf,
    /// The address to serve /metrics, /healthz and /readyz on, such as 0.0.0.0:9180.
    #[arg(long, env = "QUORATE_HTTP", value_name = "ADDRESS")]
    http: Option<SocketAddr>,
    /// Stop the member gracefully before exiting. Use this in a container, where etcd exits with the agent.
    #[arg(long)]
    stop_member: bool,
}

pub(super) async fn run(args: RunArgs, format: LogFormat) -> Result<(), CommandError> {
    logs::init(format, Above(None));
    let mut signals = StopSignals::listen()?;
    let folder = HostFolder(Folder::new(&args.dir));
    let agent = Agent::open(folder.clone(), PROGRAMS.into())?;
    let pages =
        listen(args.http).await?.map(|listener| http::serve(listener, Pages(Arc::clone(&agent.metrics))));
    let ended = async {
        signals.received().await;
        if args.stop_member
            && !matches!(timeout(SAFE_STOP_TIMEOUT, stop_safely(&agent, &folder)).await, Ok(Ok(())))
        {
            warn!("cannot stop the member safely, stopping it anyway");
        }
    };
    tokio::select! {
        Err(error) = agent.run_with_backups() => return Err(error.into()),
        Some(result) = OptionFuture::from(pages) => return Err(CommandError::failed(format!("the HTTP server exited unexpectedly: {result:?}"))),
        () = Box::pin(ended) => {}
    }
    // If resigning fails, the lease expires on its own.
    let _ = timeout(RESIGN_TIMEOUT, agent.resign()).await;
    if args.stop_member {
        agent.stop_member().await?;
    }
    Ok(())
}

/// Stops the member by requesting a restart, so that the reconciler first checks the quorum, drains clients
/// and transfers leadership.
async fn stop_safely(agent: &Agent, folder: &HostFolder) -> Result<(), HostsError> {
    let Some(member) = agent.member() else { return Ok(()) };
    let admin = Admin::open(folder.clone())?;
    tokio::select! {
        biased;
        () = agent.member_ended() => Ok(()),
        Err(error) = admin.wish(Wish::Restart(vec![member])) => Err(error),
    }
}

/// The agent's HTTP endpoints. The agent runs on a single thread, so any response shows that it is healthy.
struct Pages(Arc<Mutex<Arc<Metrics>>>);

impl Program for Pages {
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
