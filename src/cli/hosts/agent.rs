//! `quorate host run`: the agent, with what a program has around it: logs, metrics, signals, and backups beside the engine.

use std::{fmt, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use clap::Args;
use futures::future::OptionFuture;
use parking_lot::Mutex;
use tokio::time::timeout;
use tracing::{error, warn};

use crate::{
    cli::{backup::policy, exit::CommandError, site::Site, up::listen},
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

/// How long the member waits for its turn to be stopped; the compose file grants a minute.
const TURN_TIMEOUT: Duration = Duration::from_secs(40);
/// How long etcd may take to hear that the engine ends.
const RESIGN_TIMEOUT: Duration = Duration::from_secs(2);

/// `quorate host run`.
#[derive(Debug, Args)]
pub struct RunArgs {
    /// The agent's folder; it has to exist.
    #[arg(long, default_value = AGENT, value_name = "DIR")]
    dir: PathBuf,
    /// Where to serve /metrics, /healthz and /readyz, for instance 0.0.0.0:9180.
    #[arg(long, env = "QUORATE_HTTP", value_name = "ADDRESS")]
    http: Option<SocketAddr>,
    /// When told to end, have the member stopped first, as in a roll: for a container, where etcd ends with its agent.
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
    let backups = async |generation, recording: &_| match Admin::open(folder.clone()) {
        Ok(admin) => policy::follow(&Site::Hosts(Box::new(admin)), generation, recording).await,
        Err(error) => error!("no backups are made: {error}"),
    };
    let ended = async {
        signals.received().await;
        if args.stop_member
            && !matches!(timeout(TURN_TIMEOUT, stop_in_turn(&agent, &folder)).await, Ok(Ok(())))
        {
            warn!("the member is stopped although the cluster could not let it go");
        }
    };
    tokio::select! {
        Err(error) = agent.run(backups) => return Err(error.into()),
        Some(result) = OptionFuture::from(pages) => return Err(CommandError::failed(format!("the HTTP server ended: {result:?}"))),
        () = Box::pin(ended) => {}
    }
    // Otherwise the lease runs out.
    let _ = timeout(RESIGN_TIMEOUT, agent.resign()).await;
    if args.stop_member {
        agent.stop_member().await?;
    }
    Ok(())
}

/// A restart goes through the gate: the others are a quorum, clients are told, and leadership is handed over.
async fn stop_in_turn(agent: &Agent, folder: &HostFolder) -> Result<(), HostsError> {
    let Some(member) = agent.member() else { return Ok(()) };
    let admin = Admin::open(folder.clone())?;
    tokio::select! {
        biased;
        () = agent.member_ended() => Ok(()),
        Err(error) = admin.wish(Wish::Restart(vec![member])) => Err(error),
    }
}

/// All of an agent runs on one thread, so that one which answers here works.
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
