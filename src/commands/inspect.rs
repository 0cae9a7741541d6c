//! `quorate inspect`: describes an etcd cluster that Quorate does not manage, and what blocks its migration.

use std::{fs, path::PathBuf, time::Duration};

use clap::Args;
use futures::future::join_all;
use quorate_api::is_client_url;
use quorate_join::{Access, Inspected, Inspection};
use quorate_plan::{advisories, status::amount};
use quorate_util::files::FileError;
use serde::Serialize;

use super::{
    exit::{self, CommandError, ExitCode},
    output::{Format, print_json},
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
    /// The output format.
    #[arg(short, long, value_enum, default_value = "table")]
    output: Format,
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
        let configured = self
            .user
            .splitn(2, ':')
            .map(str::to_owned)
            .chain(std::env::var("ETCDCTL_PASSWORD"));
        access
            .0
            .extend(["username".into(), "password".into()].into_iter().zip(configured));
        Ok(access)
    }
}

pub(super) async fn run(args: &InspectArgs) -> Result<(), CommandError> {
    let scheme = if args.cacert.is_some() { "https" } else { "http" };
    let full_url = |url: &String| {
        if url.contains("://") {
            url.trim_end_matches('/').into()
        } else {
            format!("{scheme}://{url}")
        }
    };
    let endpoints: Vec<_> = args.endpoints.iter().map(full_url).collect();
    if !endpoints.iter().all(|url| is_client_url(url)) {
        let message = "invalid endpoint: expected a URL such as https://10.9.17.201:2379";
        return Err(CommandError::new(ExitCode::Refused, message));
    }
    let old = Inspection::of(&endpoints, &args.access()?).await?;
    let description = Description::of(&old).await?;
    match args.output {
        Format::Json => print_json(&description)?,
        Format::Table => exit::print(&description.text())?,
    }
    if !description.obstacles.is_empty() {
        let lines: Vec<_> = description
            .obstacles
            .iter()
            .map(|reason| format!("cannot migrate: {reason}"))
            .collect();
        return Err(CommandError::refused(&lines));
    }
    if args.output == Format::Json {
        return Ok(());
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

/// What the command reports about a cluster.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Description {
    cluster_id: String,
    revision: i64,
    members: Vec<Member>,
    alarms: Vec<String>,
    /// The revision up to which the history is compacted, or 0. `None` if the query failed.
    compacted_revision: Option<i64>,
    #[serde(skip)]
    compaction_error: Option<String>,
    peer_tls: bool,
    client_tls: bool,
    client_certificate_required: bool,
    auth_enabled: bool,
    json_web_tokens: bool,
    users: Vec<String>,
    leases: usize,
    prefixes: Vec<String>,
    advisories: Option<String>,
    v2_api: bool,
    /// What blocks a migration.
    obstacles: Vec<String>,
}

/// A member in the output. One that does not respond has only its name, ID and peer URLs.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Member {
    name: String,
    id: String,
    role: Option<&'static str>,
    version: Option<String>,
    db_size: Option<i64>,
    db_size_in_use: Option<i64>,
    calls_per_second: Option<u64>,
    watches: Option<u64>,
    #[serde(rename = "clientURL")]
    client_url: Option<String>,
    #[serde(rename = "peerURLs")]
    peer_urls: Vec<String>,
}

impl Member {
    async fn of(Inspected { listed, answer: response }: &Inspected) -> Self {
        let mut traffic = None;
        if let Some((client, _)) = response {
            let before = client.traffic().await.ok();
            tokio::time::sleep(Duration::from_secs(SECONDS)).await;
            traffic = before.zip(client.traffic().await.ok());
        }
        let report = response.as_ref().map(|(_, report)| report);
        Self {
            name: listed.name.clone(),
            id: listed.id.to_string(),
            role: report.map(|report| match (listed.learner, report.leader == Some(report.id)) {
                (true, _) => "learner",
                (false, true) => "leader",
                (false, false) => "voter",
            }),
            version: report.map(|report| report.version.clone()),
            db_size: report.map(|report| report.db_size),
            db_size_in_use: report.map(|report| report.db_size_in_use),
            calls_per_second: traffic
                .map(|((before, _), (after, _))| after.saturating_sub(before).div_ceil(SECONDS)),
            watches: traffic.map(|(_, (_, watches))| watches),
            client_url: response.as_ref().map(|(client, _)| client.endpoint().client_url.clone()),
            peer_urls: listed.peer_urls.clone(),
        }
    }

    fn row(&self) -> Vec<String> {
        vec![
            self.name.escape_debug().to_string(),
            self.id.clone(),
            table::or_dash(self.role),
            table::or_dash(self.version.as_ref()),
            table::or_dash(self.db_size.map(amount)),
            table::or_dash(self.db_size_in_use.map(amount)),
            table::or_dash(self.calls_per_second),
            table::or_dash(self.watches),
            table::or_dash(self.client_url.as_ref()),
            self.peer_urls.join(","),
        ]
    }
}

impl Description {
    async fn of(old: &Inspection) -> Result<Self, CommandError> {
        let members = join_all(old.members.iter().map(Member::of)).await;
        let compacted = old.client.compacted().await;
        let clients = old.members.iter().filter_map(|member| member.answer.as_ref());
        let serves_v2 = join_all(clients.map(|(client, _)| client.serves_v2())).await;
        let claimed = old
            .claim
            .iter()
            .map(|claim| format!("Quorate is already migrating this cluster ({claim:?})"));
        Ok(Self {
            cluster_id: old.cluster_id.to_string(),
            revision: old.reports().map(|report| report.revision).max().unwrap_or_default(),
            members,
            alarms: old.reports().flat_map(|report| report.alarms.clone()).collect(),
            compacted_revision: compacted.as_ref().ok().map(|revision| (*revision).max(0)),
            compaction_error: compacted.err().map(|failure| failure.message),
            peer_tls: old.tls.peer,
            client_tls: old.tls.client,
            client_certificate_required: old.tls.client && !old.takes_strangers,
            auth_enabled: old.auth.enabled,
            json_web_tokens: old.auth.enabled && old.client.signs_tokens().await == Some(true),
            users: old.auth.users.keys().cloned().collect(),
            leases: old.client.lease_ids().await?.len(),
            prefixes: old.client.prefixes().await?,
            advisories: advisories::warning(
                old.reports().filter_map(|report| advisories::release(&report.version)),
                true,
            ),
            v2_api: serves_v2.into_iter().any(|serves| serves.unwrap_or_default()),
            obstacles: old.obstacles.iter().cloned().chain(claimed).collect(),
        })
    }

    fn text(&self) -> String {
        let header = [
            "NAME",
            "ID",
            "ROLE",
            "VERSION",
            "DB",
            "IN USE",
            "CALLS/S",
            "WATCHES",
            "CLIENT URL",
            "PEER URLS",
        ];
        let members = table::columns(&header, &Vec::from_iter(self.members.iter().map(Member::row)));
        let facts: String = self
            .facts()
            .iter()
            .map(|(name, value)| format!("{name:<12}{value}\n"))
            .collect();
        format!("{members}\n{facts}\n")
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        let listed = |all: Vec<String>| {
            if all.is_empty() {
                "none".to_owned()
            } else {
                all.join(", ")
            }
        };
        let compaction = match self.compacted_revision {
            Some(0) => "never".into(),
            Some(up_to) => {
                format!(
                    "up to revision {up_to}; if the members use auto-compaction, copy its settings to spec.etcd"
                )
            }
            None => format!("unknown: {}", self.compaction_error.as_deref().unwrap_or_default()),
        };
        let login = match (self.auth_enabled, self.json_web_tokens) {
            (false, _) => "disabled",
            (true, false) => "enabled",
            (true, true) => "enabled, with JSON Web Tokens (new members need the same auth-token)",
        };
        let clients = match (self.client_tls, self.client_certificate_required) {
            (false, _) => "plain text",
            (true, true) => "TLS",
            (true, false) => "TLS, client certificate optional (new members will require one)",
        };
        let named = |prefix: &String| match KNOWN.iter().find(|(known, _)| known == prefix) {
            Some((_, client)) => format!("{prefix:?} (probably {client})"),
            None => format!("{prefix:?}"),
        };
        let mut facts = vec![
            ("cluster", format!("{}, at revision {}", self.cluster_id, self.revision)),
            ("alarms", listed(self.alarms.clone())),
            ("compacted", compaction),
            ("peers", if self.peer_tls { "TLS" } else { "plain text" }.into()),
            ("clients", clients.into()),
            ("auth", login.into()),
            ("users", listed(self.users.iter().map(|user| user.escape_debug().to_string()).collect())),
            ("leases", self.leases.to_string()),
            ("prefixes", listed(self.prefixes.iter().map(named).collect())),
        ];
        facts.extend(self.advisories.clone().map(|warning| ("advisories", warning)));
        let v2 = "enabled (new members do not serve it: move its clients to the v3 API first)";
        facts.extend(self.v2_api.then(|| ("v2 API", v2.into())));
        facts
    }
}
