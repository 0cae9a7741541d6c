//! `quorate inspect`: describes an etcd cluster that Quorate does not manage, and what blocks its migration.

use std::{fs, path::PathBuf, time::Duration};

use clap::Args;
use futures::future::join_all;
use quorate_api::is_client_url;
use quorate_join::{Access, Inspected, Inspection};
use quorate_plan::{advisories, status::amount};
use quorate_util::files::FileError;

use super::{
    exit::{self, CommandError, ExitCode},
    table,
};

/// The sampling period for client requests, in seconds.
const SECONDS: u64 = 2;
/// The default key prefixes of well-known applications.
const KNOWN: [(&str, &str); 8] = [
    ("/registry/", "Kubernetes"),
    ("/service/", "Patroni"),
    ("/skydns/", "CoreDNS"),
    ("/apisix/", "APISIX"),
    ("/calico/", "Calico"),
    ("/vault/", "Vault"),
    ("cilium/", "Cilium"),
    ("by-dev/", "Milvus"),
];

/// The arguments of `quorate inspect`.
#[derive(Debug, Args)]
pub struct InspectArgs {
    /// The client URLs of the members, such as https://10.9.17.201:2379.
    #[arg(required = true, env = "ETCDCTL_ENDPOINTS", hide_env_values = true, value_delimiter = ',')]
    endpoints: Vec<String>,
    /// The CA certificate bundle of the cluster.
    #[arg(long, env = "ETCDCTL_CACERT", value_name = "FILE")]
    cacert: Option<PathBuf>,
    /// The private key of a CA in --cacert. A migration needs it to issue certificates.
    #[arg(long, value_name = "FILE", requires = "cacert")]
    ca_key: Option<PathBuf>,
    /// The peer CA certificate bundle, if peers use a different CA.
    #[arg(long, value_name = "FILE")]
    peer_cacert: Option<PathBuf>,
    /// The private key of a CA in --peer-cacert.
    #[arg(long, value_name = "FILE", requires = "peer_cacert")]
    peer_ca_key: Option<PathBuf>,
    /// The client certificate.
    #[arg(long, env = "ETCDCTL_CERT", value_name = "FILE", requires = "key")]
    cert: Option<PathBuf>,
    /// The private key of the client certificate.
    #[arg(long, env = "ETCDCTL_KEY", value_name = "FILE", requires = "cert")]
    key: Option<PathBuf>,
    /// An etcd user with the root role. The password is read from ETCDCTL_PASSWORD.
    #[arg(long, env = "ETCDCTL_USER", hide_env_values = true, default_value = "root")]
    user: String,
}

impl InspectArgs {
    fn access(&self) -> Result<Access, FileError> {
        let files = [
            ("ca.crt", &self.cacert),
            ("ca.key", &self.ca_key),
            ("peer-ca.crt", &self.peer_cacert),
            ("peer-ca.key", &self.peer_ca_key),
            ("tls.crt", &self.cert),
            ("tls.key", &self.key),
        ];
        let mut access = Access::default();
        for (name, path) in files.into_iter().filter_map(|(name, path)| Some((name, path.as_ref()?))) {
            access.0.insert(
                name.into(),
                fs::read_to_string(path).map_err(|error| FileError::io("reading", path, error))?,
            );
        }
        // Accept USER:PASSWORD, as etcdctl does.
        let given = self.user.splitn(2, ':').map(str::to_owned).chain(std::env::var("ETCDCTL_PASSWORD"));
        access.0.extend(["username".into(), "password".into()].into_iter().zip(given));
        Ok(access)
    }
}

pub(super) async fn run(args: &InspectArgs) -> Result<(), CommandError> {
    let scheme = if args.cacert.is_some() { "https" } else { "http" };
    let whole = |url: &String| {
        if url.contains("://") { url.trim_end_matches('/').into() } else { format!("{scheme}://{url}") }
    };
    let endpoints: Vec<_> = args.endpoints.iter().map(whole).collect();
    if !endpoints.iter().all(|url| is_client_url(url)) {
        let message = "invalid endpoint: expected a URL such as https://10.9.17.201:2379";
        return Err(CommandError::new(ExitCode::Refused, message));
    }
    let old = Inspection::of(&endpoints, &args.access()?).await?;
    let rows = join_all(old.members.iter().map(row)).await;
    let header =
        ["NAME", "ID", "ROLE", "VERSION", "DB", "IN USE", "CALLS/S", "WATCHES", "CLIENT URL", "PEER URLS"];
    let facts: String =
        facts(&old).await?.iter().map(|(name, value)| format!("{name:<12}{value}\n")).collect();
    exit::print(&format!("{}\n{facts}\n", table::columns(&header, &rows)))?;
    let claimed =
        old.claim.iter().map(|claim| format!("Quorate is already migrating this cluster ({claim:?})"));
    let obstacles: Vec<_> =
        old.obstacles.iter().cloned().chain(claimed).map(|why| format!("cannot migrate: {why}")).collect();
    if !obstacles.is_empty() {
        return Err(CommandError::refused(&obstacles));
    }
    exit::print(match old.is_local() {
        true => {
            "Nothing blocks a migration on this machine. The peer URLs are not reachable from other machines.\n"
        }
        false => {
            "Nothing blocks a migration, as far as can be checked from this machine.\n\
             The source members must also reach the new members on port 2380 (2383 for Pods with TLS).\n\
             A new member is not promoted to a voter until they do.\n"
        }
    })
}

async fn row(Inspected { listed, answer }: &Inspected) -> Vec<String> {
    let mut cells = vec![listed.name.escape_debug().to_string(), listed.id.to_string()];
    if let Some((client, report)) = answer {
        let before = client.traffic().await.ok();
        tokio::time::sleep(Duration::from_secs(SECONDS)).await;
        let counted = before.zip(client.traffic().await.ok());
        let role = if listed.learner {
            "learner"
        } else if report.leader == Some(report.id) {
            "leader"
        } else {
            "voter"
        };
        cells.extend([
            role.into(),
            report.version.clone(),
            amount(report.db_size),
            amount(report.db_size_in_use),
        ]);
        cells.extend(counted.map_or(["-".into(), "-".into()], |((before, _), (after, watches))| {
            [after.saturating_sub(before).div_ceil(SECONDS).to_string(), watches.to_string()]
        }));
        cells.push(client.endpoint().client_url.clone());
    }
    cells.resize(9, "-".into());
    cells.push(listed.peer_urls.join(","));
    cells
}

async fn facts(old: &Inspection) -> Result<Vec<(&'static str, String)>, CommandError> {
    let listed = |all: Vec<String>| if all.is_empty() { "none".to_owned() } else { all.join(", ") };
    let revision = old.reports().map(|report| report.revision).max().unwrap_or_default();
    let compaction = match old.client.compacted().await {
        Ok(up_to @ 1..) => {
            format!(
                "up to revision {up_to}; if the members use auto-compaction, copy its settings to spec.etcd"
            )
        }
        Ok(_) => "never".into(),
        Err(failure) => format!("unknown: {}", failure.message),
    };
    let login = match old.auth.enabled {
        true if old.client.signs_tokens().await == Some(true) => {
            "enabled, with JSON Web Tokens (new members need the same auth-token)"
        }
        true => "enabled",
        false => "disabled",
    };
    let clients = match (old.tls.client, old.takes_strangers) {
        (false, _) => "plain text",
        (true, false) => "TLS",
        (true, true) => "TLS, client certificate optional (new members will require one)",
    };
    let named = |prefix: &String| match KNOWN.iter().find(|(known, _)| known == prefix) {
        Some((_, program)) => format!("{prefix:?} (probably {program})"),
        None => format!("{prefix:?}"),
    };
    let mut facts = vec![
        ("cluster", format!("{}, at revision {revision}", old.cluster_id)),
        ("alarms", listed(old.reports().flat_map(|report| report.alarms.clone()).collect())),
        ("compacted", compaction),
        ("peers", if old.tls.peer { "TLS" } else { "plain text" }.into()),
        ("clients", clients.into()),
        ("auth", login.into()),
        ("users", listed(old.auth.users.keys().map(|user| user.escape_debug().to_string()).collect())),
        ("leases", old.client.lease_ids().await?.len().to_string()),
        ("prefixes", listed(old.client.prefixes().await?.iter().map(named).collect())),
    ];
    let versions = old.reports().filter_map(|report| advisories::release(&report.version));
    facts.extend(advisories::warning(versions).map(|warning| ("advisories", warning)));
    let clients = old.members.iter().filter_map(|member| member.answer.as_ref());
    if join_all(clients.map(|(client, _)| client.serves_v2()))
        .await
        .into_iter()
        .any(|serves| serves.unwrap_or_default())
    {
        facts.push((
            "v2 API",
            "enabled (new members do not serve it: move its clients to the v3 API first)".into(),
        ));
    }
    Ok(facts)
}
