//! `quorate inspect`: describes an etcd cluster that Quorate does not manage, and what blocks its migration.

use std::{fs, path::PathBuf, time::Duration};

use clap::Args;
use futures::future::join_all;
use quorate_api::is_client_url;
use quorate_join::{Access, Inspected, Inspection};
use quorate_plan::{advisories, status::amount};
use quorate_util::files::FileError;
use serde::Serialize;

use crate::cli::ui::{
    exit::{self, CommandError, ExitCode},
    layout::Layout,
    output::{Format, print_json},
    table,
};

/// The sampling period for client requests, in seconds.
const SAMPLE_SECONDS: u64 = 2;
/// The default key prefixes of well-known applications.
const KNOWN_PREFIXES: [(&str, &str); 8] = [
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
pub(crate) struct InspectArgs {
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
        for (name, path) in files {
            if let Some(path) = path {
                let text = fs::read_to_string(path).map_err(|error| FileError::io("reading", path, error))?;
                access.0.insert(name.into(), text);
            }
        }

        // Accept USER:PASSWORD, as etcdctl does.
        let (username, password) = match self.user.split_once(':') {
            Some((username, password)) => (username, Some(password.to_owned())),
            None => (self.user.as_str(), std::env::var("ETCDCTL_PASSWORD").ok()),
        };
        access.0.insert("username".into(), username.to_owned());
        if let Some(password) = password {
            access.0.insert("password".into(), password);
        }

        Ok(access)
    }
}

pub(crate) async fn run(args: &InspectArgs) -> Result<(), CommandError> {
    let scheme = if args.cacert.is_some() { "https" } else { "http" };
    let endpoints: Vec<_> = args.endpoints.iter().map(|endpoint| full_url(endpoint, scheme)).collect();
    if !endpoints.iter().all(|url| is_client_url(url)) {
        let message = "invalid endpoint: expected a URL such as https://10.9.17.201:2379";
        return Err(CommandError::new(ExitCode::Refused, message));
    }

    let source = Inspection::run(&endpoints, &args.access()?).await?;
    let description = Description::gather(&source).await?;
    match args.output {
        Format::Json => print_json(&description)?,
        Format::Table | Format::Wide => exit::print(&description.text(args.output.layout()))?,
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
    let conclusion = if source.is_local() {
        "Nothing blocks a migration on this machine. The peer URLs are not reachable from other machines.\n"
    } else {
        "Nothing blocks a migration, as far as can be checked from this machine.\n\
         The source members must also reach the new members on port 2380 (2383 for Pods with TLS).\n\
         A new member is not promoted to a voter until they do.\n"
    };
    let layout = args.output.layout();
    exit::print(&String::from_iter(conclusion.lines().map(|line| layout.paragraph("", line))))
}

fn full_url(endpoint: &str, scheme: &str) -> String {
    if endpoint.contains("://") {
        endpoint.trim_end_matches('/').into()
    } else {
        format!("{scheme}://{endpoint}")
    }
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
    async fn sample(Inspected { listed, answer: response }: &Inspected) -> Self {
        let mut traffic = None;
        if let Some((client, _)) = response {
            let before = client.traffic().await.ok();
            tokio::time::sleep(Duration::from_secs(SAMPLE_SECONDS)).await;
            traffic = before.zip(client.traffic().await.ok());
        }

        let report = response.as_ref().map(|(_, report)| report);
        let role = report.map(|report| {
            if listed.learner {
                "learner"
            } else if report.leader == Some(report.id) {
                "leader"
            } else {
                "voter"
            }
        });

        Self {
            name: listed.name.clone(),
            id: listed.id.to_string(),
            role,
            version: report.map(|report| report.version.clone()),
            db_size: report.map(|report| report.db_size),
            db_size_in_use: report.map(|report| report.db_size_in_use),
            calls_per_second: traffic
                .map(|((before, _), (after, _))| after.saturating_sub(before).div_ceil(SAMPLE_SECONDS)),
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
    async fn gather(source: &Inspection) -> Result<Self, CommandError> {
        let members = join_all(source.members.iter().map(Member::sample)).await;
        let compacted = source.client.compacted().await;
        let clients = source.members.iter().filter_map(|member| member.answer.as_ref());
        let serves_v2 = join_all(clients.map(|(client, _)| client.serves_v2())).await;

        let mut obstacles = source.obstacles.clone();
        if let Some(claim) = &source.claim {
            obstacles.push(format!("Quorate is already migrating this cluster ({claim:?})"));
        }

        Ok(Self {
            cluster_id: source.cluster_id.to_string(),
            revision: source.reports().map(|report| report.revision).max().unwrap_or_default(),
            members,
            alarms: source.reports().flat_map(|report| report.alarms.clone()).collect(),
            compacted_revision: compacted.as_ref().ok().map(|revision| (*revision).max(0)),
            compaction_error: compacted.err().map(|failure| failure.message),
            peer_tls: source.tls.peer,
            client_tls: source.tls.client,
            client_certificate_required: source.tls.client && !source.takes_strangers,
            auth_enabled: source.auth.enabled,
            json_web_tokens: source.auth.enabled && source.client.signs_tokens().await == Some(true),
            users: source.auth.users.keys().cloned().collect(),
            leases: source.client.lease_ids().await?.len(),
            prefixes: source.client.prefixes().await?,
            advisories: advisories::warning(
                source.reports().filter_map(|report| advisories::release(&report.version)),
                true,
            ),
            v2_api: serves_v2.into_iter().any(|serves| serves.unwrap_or_default()),
            obstacles,
        })
    }

    fn text(&self, layout: Layout) -> String {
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
        let rows = Vec::from_iter(self.members.iter().map(Member::row));
        let members = layout.table(&header, &rows, &["CLIENT URL", "ID", "IN USE", "PEER URLS"]);
        let facts: String = self
            .facts()
            .iter()
            .map(|(name, value)| layout.paragraph(&format!("{name:<12}"), value))
            .collect();
        format!("{members}\n{facts}\n")
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        let compaction = match self.compacted_revision {
            Some(0) => "never".into(),
            Some(up_to) => {
                format!(
                    "up to revision {up_to}; if the members use auto-compaction, copy its settings to spec.etcd"
                )
            }
            None => format!("unknown: {}", self.compaction_error.as_deref().unwrap_or_default()),
        };

        let login = if !self.auth_enabled {
            "disabled"
        } else if self.json_web_tokens {
            "enabled, with JSON Web Tokens (new members need the same auth-token)"
        } else {
            "enabled"
        };
        let clients = if !self.client_tls {
            "plain text"
        } else if self.client_certificate_required {
            "TLS"
        } else {
            "TLS, client certificate optional (new members will require one)"
        };
        let users: Vec<_> = self.users.iter().map(|user| user.escape_debug().to_string()).collect();
        let prefixes: Vec<_> = self.prefixes.iter().map(|prefix| describe_prefix(prefix)).collect();

        let mut facts = vec![
            ("cluster", format!("{}, at revision {}", self.cluster_id, self.revision)),
            ("alarms", list_or_none(&self.alarms)),
            ("compacted", compaction),
            ("peers", if self.peer_tls { "TLS" } else { "plain text" }.into()),
            ("clients", clients.into()),
            ("auth", login.into()),
            ("users", list_or_none(&users)),
            ("leases", self.leases.to_string()),
            ("prefixes", list_or_none(&prefixes)),
        ];

        if let Some(warning) = &self.advisories {
            facts.push(("advisories", warning.clone()));
        }
        if self.v2_api {
            let text = "enabled (new members do not serve it: move its clients to the v3 API first)";
            facts.push(("v2 API", text.into()));
        }
        facts
    }
}

fn list_or_none(items: &[String]) -> String {
    if items.is_empty() {
        "none".to_owned()
    } else {
        items.join(", ")
    }
}

fn describe_prefix(prefix: &str) -> String {
    match KNOWN_PREFIXES.iter().find(|(known, _)| *known == prefix) {
        Some((_, client)) => format!("{prefix:?} (probably {client})"),
        None => format!("{prefix:?}"),
    }
}
