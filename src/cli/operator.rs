//! `quorate operator`: looks after the EtcdClusters of a Kubernetes cluster until it is told to stop.

mod surroundings;

use std::{future::Future, net::SocketAddr, sync::Arc};

use clap::Args;
use tokio::net::TcpListener;
use tracing::info;

use super::exit::CommandError;
use crate::{
    kubernetes::{self, Context, api_server::client, leader_election::Elector},
    shutdown::StopSignals,
    telemetry::{
        health::{Health, Stage},
        http,
        logs::{self, Above, LogFormat},
        metrics::Metrics,
    },
};

/// Where metrics and health are served, if nobody says otherwise.
const PORT: u16 = 9180;

/// `quorate operator`.
#[derive(Debug, Args)]
pub struct OperatorArgs {
    /// A namespace to look after; repeatable. Without it, all of them.
    #[arg(long = "namespace", env = "QUORATE_NAMESPACES", value_delimiter = ',', value_name = "NAMESPACE")]
    namespaces: Vec<String>,
    /// The namespace of the Lease by which replicas agree on who leads.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default", value_name = "NAMESPACE")]
    lease_namespace: String,
    /// The name of that Lease. Operators that share it stand in for each other, so each installation in a namespace needs one.
    #[arg(long, env = "QUORATE_LEASE_NAME", default_value = "quorate", value_name = "NAME")]
    lease_name: String,
    /// Who this replica is, unlike every other: the name of its Pod. Without it, the host's name and a random number.
    #[arg(long, env = "POD_NAME", value_name = "NAME")]
    identity: Option<String>,
    /// The operator's own image, from which members' Pods get `quorate member`.
    #[arg(long, env = "QUORATE_IMAGE", value_name = "IMAGE")]
    image: String,
    /// The domain of the Kubernetes cluster. Without it, what /etc/resolv.conf says, else cluster.local.
    #[arg(long, value_name = "DOMAIN")]
    cluster_domain: Option<String>,
    /// Where to serve /metrics, /healthz and /readyz. Without it, port 9180 of all addresses, IPv4 and IPv6.
    #[arg(long, value_name = "ADDRESS")]
    http: Option<SocketAddr>,
    /// How many clusters are looked after at the same time.
    #[arg(long, default_value = "8", value_name = "COUNT", value_parser = count)]
    workers: usize,
    /// Lead without a Lease; only one replica may run then.
    #[arg(long)]
    no_leader_election: bool,
}

fn count(text: &str) -> Result<usize, &'static str> {
    match text.parse() {
        Ok(0) | Err(_) => Err("it is not a number of 1 or more"),
        Ok(count) => Ok(count),
    }
}

pub(super) async fn run(args: OperatorArgs, format: LogFormat) -> Result<(), CommandError> {
    logs::init(format, Above(None));
    let open_files = surroundings::open_files();
    let mut signals = StopSignals::listen()?;
    let metrics = Arc::new(Metrics::of_operator());
    let health = Arc::new(Health::default());
    let addresses = args.http.map_or(http::everywhere(PORT).to_vec(), |address| vec![address]);
    let listener = TcpListener::bind(&*addresses).await.map_err(|error| {
        let asked = args.http.map_or(format!("port {PORT}"), |address| format!("--http {address}"));
        CommandError::failed(format!("{asked}: {error}; choose another address with --http"))
    })?;
    let serving = http::serve(listener, (Arc::clone(&metrics), Arc::clone(&health)));
    let client = client::connect(Arc::clone(&metrics)).await?;
    let lease = (!args.no_leader_election).then(|| (args.lease_namespace.clone(), args.lease_name.clone()));
    let context = context(args, client, metrics, health);
    let elector = lease.map(|(namespace, name)| {
        let metrics = Arc::clone(&context.metrics);
        Elector::new(context.client.clone(), &namespace, &name, &context.identity, metrics)
    });
    info!(
        version = env!("CARGO_PKG_VERSION"),
        identity = context.identity,
        cluster_domain = context.cluster_domain,
        namespaces = context.namespaces.join(","),
        open_files,
        "the operator starts"
    );
    tokio::select! {
        result = work(context, elector, signals.received()) => result,
        // The end of a task that serves is the end of the program: nobody would notice otherwise.
        result = serving => Err(CommandError::failed(format!("the HTTP server ended: {result:?}"))),
    }
}

fn context(args: OperatorArgs, client: kube::Client, metrics: Arc<Metrics>, health: Arc<Health>) -> Context {
    let mut namespaces: Vec<_> =
        args.namespaces.iter().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect();
    namespaces.sort_unstable();
    namespaces.dedup();
    Context {
        client,
        namespaces,
        image: args.image,
        cluster_domain: args.cluster_domain.unwrap_or_else(surroundings::cluster_domain),
        identity: args.identity.filter(|name| !name.is_empty()).unwrap_or_else(surroundings::identity),
        workers: args.workers,
        metrics,
        health,
    }
}

/// Works until told to stop: with a Lease, only while this replica has it, and gives it back then.
async fn work(
    context: Context,
    mut elector: Option<Elector>,
    told_to_stop: impl Future<Output = ()>,
) -> Result<(), CommandError> {
    let (metrics, health) = (Arc::clone(&context.metrics), Arc::clone(&context.health));
    let work = async {
        let Some(elector) = &mut elector else {
            metrics.operator().leader(true);
            health.stage(Stage::Reading);
            return Ok(kubernetes::run(context).await);
        };
        health.stage(Stage::Standby);
        elector.acquire().await;
        health.stage(Stage::Reading);
        elector.lead(kubernetes::run(context)).await
    };
    // The work is dropped, and with it ended, before the lease is given back.
    let ended = tokio::select! {
        outcome = work => Some(outcome?),
        () = told_to_stop => None,
    };
    if ended.is_none() {
        info!("told to stop; members run on");
    }
    if let Some(elector) = &mut elector {
        elector.release().await;
    }
    match ended {
        None => Ok(()),
        Some(Ok(())) => Err(CommandError::failed("the controllers ended without being told to")),
        Some(Err(error)) => Err(error.into()),
    }
}
