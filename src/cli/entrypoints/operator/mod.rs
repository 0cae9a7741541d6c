//! `quorate operator`: reconciles the EtcdClusters of a Kubernetes cluster until it receives a stop signal.

mod environment;
mod images;

use std::{future::Future, net::SocketAddr, sync::Arc};

use clap::Args;
use quorate_api::CommonMetadata;
use quorate_kubernetes::{Context, api_server::client, leader_election::Elector};
use quorate_telemetry::{
    health::{Health, Stage},
    http,
    logs::{self, LogFormat, LogWriter},
    metrics::Metrics,
};
use quorate_util::shutdown::StopSignals;
use tokio::net::TcpListener;
use tracing::info;

use self::images::ImageArgs;
use crate::cli::ui::exit::CommandError;

/// The default port for metrics and health checks.
const PORT: u16 = 9180;

/// The arguments of `quorate operator`.
#[derive(Debug, Args)]
pub(crate) struct OperatorArgs {
    /// A namespace to watch. Can be repeated. Defaults to all namespaces.
    #[arg(long = "namespace", env = "QUORATE_NAMESPACES", value_delimiter = ',', value_name = "NAMESPACE")]
    namespaces: Vec<String>,
    /// The namespace of the leader election Lease.
    #[arg(long, env = "POD_NAMESPACE", default_value = "default", value_name = "NAMESPACE")]
    lease_namespace: String,
    /// The name of the leader election Lease. Each installation in a namespace needs its own.
    #[arg(long, env = "QUORATE_LEASE_NAME", default_value = "quorate", value_name = "NAME")]
    lease_name: String,
    /// The labels and annotations of that Lease, as JSON such as {"labels": {"team": "a"}}.
    #[arg(long, env = "QUORATE_LEASE_METADATA", value_name = "JSON", value_parser = metadata)]
    lease_metadata: Option<CommonMetadata>,
    /// The unique name of this replica, normally the Pod name. Defaults to the host name with a random
    /// suffix.
    #[arg(long, env = "POD_NAME", value_name = "NAME")]
    identity: Option<String>,
    /// The operator's own image, from which member Pods copy the quorate binary.
    #[arg(long, env = "QUORATE_IMAGE", value_name = "IMAGE")]
    image: String,
    #[command(flatten)]
    images: ImageArgs,
    /// The DNS domain of the Kubernetes cluster. Defaults to the domain in /etc/resolv.conf, or
    /// cluster.local.
    #[arg(long, value_name = "DOMAIN")]
    cluster_domain: Option<String>,
    /// The address to serve /metrics, /healthz and /readyz on. Defaults to port 9180 on all IPv4 and IPv6
    /// addresses.
    #[arg(long, value_name = "ADDRESS")]
    http: Option<SocketAddr>,
    /// The number of clusters to reconcile concurrently, not counting those that only wait for a member, and of
    /// scheduled backups to run concurrently.
    #[arg(long, default_value = "8", value_name = "COUNT", value_parser = count)]
    workers: usize,
    /// Disable leader election. Only one replica may run.
    #[arg(long)]
    no_leader_election: bool,
}

fn metadata(text: &str) -> Result<CommonMetadata, serde_json::Error> {
    serde_json::from_str(text)
}

fn count(text: &str) -> Result<usize, &'static str> {
    match text.parse() {
        Ok(0) | Err(_) => Err("expected a whole number of at least 1"),
        Ok(count) => Ok(count),
    }
}

pub(crate) async fn run(args: OperatorArgs, format: LogFormat) -> Result<(), CommandError> {
    logs::init(format, LogWriter(None));
    let open_files = environment::raise_open_file_limit();
    let mut signals = StopSignals::listen()?;

    let metrics = Arc::new(Metrics::for_operator());
    let health = Arc::new(Health::default());
    let listener = listen(args.http).await?;
    let serving = http::serve(listener, (Arc::clone(&metrics), Arc::clone(&health)));

    let client = client::connect(Arc::clone(&metrics)).await?;
    let lease = (!args.no_leader_election).then(|| (args.lease_namespace.clone(), args.lease_name.clone()));
    let lease_metadata = args.lease_metadata.clone().unwrap_or_default();
    let context = context(args, client, metrics, health);
    let elector = lease.map(|(namespace, name)| {
        let metrics = Arc::clone(&context.metrics);
        Elector::new(context.client.clone(), &namespace, &name, &context.identity, metrics)
            .with_metadata(lease_metadata)
            .reporting(Arc::clone(&context.health))
    });

    info!(
        version = env!("CARGO_PKG_VERSION"),
        identity = context.identity,
        cluster_domain = context.cluster_domain,
        namespaces = (!context.namespaces.is_empty()).then(|| context.namespaces.join(",")),
        open_files,
        "starting the operator"
    );
    tokio::select! {
        result = run_controllers(context, elector, signals.received()) => result,
        // Exit if the HTTP server does, because its failure would otherwise go unnoticed.
        result = serving => Err(CommandError::failed(format!("the HTTP server exited unexpectedly: {result:?}"))),
    }
}

/// Binds the address of `--http`, or else the default port on all addresses.
async fn listen(address: Option<SocketAddr>) -> Result<TcpListener, CommandError> {
    let (addresses, requested) = match address {
        Some(address) => (vec![address], format!("--http {address}")),
        None => (http::wildcard_addresses(PORT).to_vec(), format!("port {PORT}")),
    };

    TcpListener::bind(&*addresses).await.map_err(|error| {
        CommandError::failed(format!(
            "cannot listen on {requested}: {error}; choose another address with --http"
        ))
    })
}

fn context(args: OperatorArgs, client: kube::Client, metrics: Arc<Metrics>, health: Arc<Health>) -> Context {
    let mut namespaces: Vec<_> = args
        .namespaces
        .iter()
        .map(|name| name.trim().to_owned())
        .filter(|name| !name.is_empty())
        .collect();
    namespaces.sort_unstable();
    namespaces.dedup();

    Context {
        client,
        namespaces,
        image_pull: args.images.settings(),
        image: args.image,
        cluster_domain: args.cluster_domain.unwrap_or_else(environment::cluster_domain),
        identity: args
            .identity
            .filter(|name| !name.is_empty())
            .unwrap_or_else(environment::identity),
        lease: (!args.no_leader_election).then(|| format!("{}/{}", args.lease_namespace, args.lease_name)),
        workers: args.workers,
        metrics,
        health,
    }
}

/// Runs the controllers until a stop signal arrives.
///
/// With leader election, they run only while this replica holds the Lease, which is released on shutdown.
async fn run_controllers(
    context: Context,
    mut elector: Option<Elector>,
    stop_signal: impl Future<Output = ()>,
) -> Result<(), CommandError> {
    let metrics = Arc::clone(&context.metrics);
    let health = Arc::clone(&context.health);
    let work = async {
        let controllers = quorate_kubernetes::run(context);
        let Some(elector) = &mut elector else {
            metrics.operator().leader(true);
            health.stage(Stage::Reading);
            return Ok(controllers.await);
        };

        health.stage(Stage::Standby);
        elector.acquire().await;
        health.stage(Stage::Reading);
        elector.lead(controllers).await
    };

    // The controllers are dropped, and so stopped, before the Lease is released.
    let result = tokio::select! {
        outcome = work => Some(outcome?),
        () = stop_signal => None,
    };
    if result.is_none() {
        info!("stopping the operator; etcd members keep running");
    }

    if let Some(elector) = &mut elector {
        elector.release().await;
    }

    match result {
        None => Ok(()),
        Some(Ok(())) => Err(CommandError::failed("the controllers exited unexpectedly")),
        Some(Err(error)) => Err(error.into()),
    }
}
