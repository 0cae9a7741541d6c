//! Renders the command-line flags of an etcd process for the member's version.
//!
//! Quorate uses neither a configuration file nor environment variables. etcd silently ignores unknown
//! settings in a file, and ignores all flags when a file is given.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use std::path::PathBuf;

use quorate_plan::{
    Admission, ClusterState, EtcdOptions, EtcdVersion, MemberName, Side, Sides, Transport,
    options::{FEATURE_GATES, OPTIONS},
    transport::Listen,
};

/// The listen and advertise URLs of a member.
///
/// A member that serves both HTTP and HTTPS uses a port for each. The two URLs are then separated by a comma,
/// as in etcd's flags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Addresses {
    /// The value of `--listen-client-urls`. etcd listens only on IP addresses.
    pub listen_client_url: String,
    /// The value of `--listen-peer-urls`.
    pub listen_peer_url: String,
    /// The value of `--listen-metrics-urls`. It serves health checks and metrics before the client URL
    /// responds.
    pub listen_metrics_url: String,
    /// The value of `--advertise-client-urls`.
    pub advertise_client_url: String,
    /// The value of `--initial-advertise-peer-urls`.
    pub advertise_peer_url: String,
}

/// The file paths for peer TLS or client TLS. etcd reloads the certificate and key for every connection, but
/// reads the CA bundle only at startup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateFiles {
    /// The member's certificate.
    pub certificate: String,
    /// The private key of the certificate.
    pub key: String,
    /// The bundle of trusted CA certificates.
    pub authorities: String,
}

impl CertificateFiles {
    /// Returns the files for each side that has a TLS listener. `paths` returns the paths of the certificate,
    /// the key and the CA bundle, in that order.
    pub fn for_transport(transport: &Transport, paths: impl Fn(Side) -> [PathBuf; 3]) -> Sides<Option<Self>> {
        Sides::each(|side| {
            let [certificate, key, authorities] = paths(side).map(|path| path.display().to_string());
            let has_tls = transport.get(side).listen != Listen::Plain;
            has_tls.then_some(Self { certificate, key, authorities })
        })
    }
}

/// The inputs from which a member's flags are rendered.
#[derive(Debug, Clone, Copy)]
pub struct Launch<'a> {
    /// The member's name.
    pub name: &'a MemberName,
    /// The version of the etcd binary.
    pub version: EtcdVersion,
    /// The etcd options from the spec.
    pub options: &'a EtcdOptions,
    /// The bootstrap settings with which the member joins the cluster.
    pub admission: &'a Admission,
    /// The listen and advertise URLs.
    pub addresses: &'a Addresses,
    /// The files for each side that has a TLS listener. Plaintext listeners do not check certificates.
    pub certificates: &'a Sides<Option<CertificateFiles>>,
    /// The path of the data directory.
    pub data_dir: &'a str,
    /// The absolute path of the log file, which etcd rotates. `None` logs to standard error.
    pub log_file: Option<&'a str>,
    /// Whether this is the member's first start. Only then may it bootstrap a cluster.
    pub first_start: bool,
    /// Whether the initial corruption check can run. The spec can still disable it.
    pub initial_check: bool,
}

/// The log rotation settings: at most three files of 16 MB.
const LOG_ROTATION: &str = r#"{"maxsize":16,"maxage":0,"maxbackups":2,"localtime":false,"compress":false}"#;

/// Returns etcd's flags in the form `--name=value`. The flags that Quorate manages come first, then the
/// options that have a field in the spec, then `extraArgs` verbatim in alphabetical order.
pub fn render(launch: &Launch<'_>) -> Vec<String> {
    let check = launch.initial_check && launch.options.initial_corruption_check != Some(false);
    let options = EtcdOptions {
        initial_corruption_check: check.then_some(true),
        log_level: launch.options.effective_log_level().map(str::to_owned),
        ..launch.options.clone()
    };

    let mut flags = managed_flags(launch);
    for option in OPTIONS {
        if let Some(name) = option.flag_of(launch.version.minor())
            && let Some(value) = (option.value)(&options)
        {
            add(&mut flags, name, value);
        }
    }
    for (name, value) in &options.extra_args {
        add(&mut flags, name, value);
    }

    flags
}

/// Appends a flag. Feature gates are merged into one flag, because etcd accepts `--feature-gates` only once.
fn add(flags: &mut Vec<String>, name: &str, value: impl std::fmt::Display) {
    let new_flag = flag(name, value);
    let gates_prefix = flag(FEATURE_GATES, "");

    if let Some(features) = new_flag.strip_prefix(&gates_prefix)
        && let Some(existing) = flags.iter_mut().find(|existing| existing.starts_with(&gates_prefix))
    {
        if !features.is_empty() {
            *existing = [existing, features].join(",");
        }
    } else {
        flags.push(new_flag);
    }
}

fn flag(name: &str, value: impl std::fmt::Display) -> String {
    format!("--{name}={value}")
}

/// Returns the flags that Quorate manages: identity, addresses, TLS, bootstrap settings and logging.
fn managed_flags(launch: &Launch<'_>) -> Vec<String> {
    let Launch { name, admission, addresses, data_dir, log_file, first_start, .. } = launch;
    // `new` on an emptied data directory can silently split the cluster, so only the first start uses it.
    let state = match admission.state {
        ClusterState::New if *first_start => "new",
        ClusterState::New | ClusterState::Existing => "existing",
    };
    let peers: Vec<_> = admission
        .initial_cluster
        .iter()
        .map(|peer| [&*peer.name, &*peer.url].join("="))
        .collect();

    let mut flags = vec![
        flag("name", name),
        flag("data-dir", data_dir),
        flag("listen-peer-urls", &addresses.listen_peer_url),
        flag("initial-advertise-peer-urls", &addresses.advertise_peer_url),
        flag("listen-client-urls", &addresses.listen_client_url),
        flag("advertise-client-urls", &addresses.advertise_client_url),
        flag("listen-metrics-urls", &addresses.listen_metrics_url),
    ];
    flags.extend(certificates("", launch.certificates.client.as_ref(), !launch.options.is_server_only()));
    flags.extend(certificates("peer-", launch.certificates.peer.as_ref(), true));
    flags.extend([
        flag("initial-cluster", peers.join(",")),
        flag("initial-cluster-state", state),
        flag("initial-cluster-token", &admission.token),
        flag("logger", "zap"),
    ]);

    if let Some(path) = log_file {
        flags.push(flag("log-outputs", path));
        flags.push(flag("enable-log-rotation", true));
        flags.push(flag("log-rotation-config-json", LOG_ROTATION));
    }
    flags
}

/// Returns the TLS flags. With `is_mutual`, they require a client certificate from a trusted CA. No flag sets the
/// minimum version, because Go servers default to TLS 1.2.
fn certificates(prefix: &str, files: Option<&CertificateFiles>, is_mutual: bool) -> Vec<String> {
    let Some(CertificateFiles { certificate, key, authorities }) = files else {
        return Vec::new();
    };

    let mut flags =
        vec![flag(&format!("{prefix}cert-file"), certificate), flag(&format!("{prefix}key-file"), key)];
    if is_mutual {
        // Each of these flags alone makes etcd require a certificate.
        flags.push(flag(&format!("{prefix}trusted-ca-file"), authorities));
        flags.push(flag(&format!("{prefix}client-cert-auth"), true));
    }
    flags
}

#[cfg(test)]
mod tests {
    use quorate_plan::Peer;

    use super::*;

    /// An extra flag that makes `rendered` disable the initial corruption check in the spec.
    const UNCHECKED: (&str, &str) = ("max-learners", "2");

    fn rendered(
        version: &str,
        state: ClusterState,
        first_start: bool,
        extra: &[(&str, &str)],
    ) -> Vec<String> {
        let peer = |name: &str, url: &str| Peer { name: name.into(), url: url.into() };
        let options = EtcdOptions {
            quota_backend_bytes: Some(1 << 30),
            auto_compaction_mode: Some("periodic".into()),
            auto_compaction_retention: Some("1h".into()),
            max_request_bytes: Some(10 << 20),
            log_level: Some("warn".into()),
            initial_corruption_check: extra.contains(&UNCHECKED).then_some(false),
            extra_args: extra
                .iter()
                .map(|(name, value)| (name.to_string(), value.to_string()))
                .collect(),
            ..EtcdOptions::default()
        };
        render(&Launch {
            name: &MemberName("demo-b".into()),
            version: version.parse().unwrap(),
            options: &options,
            admission: &Admission {
                state,
                initial_cluster: vec![peer("demo-a", "http://h:1"), peer("demo-b", "http://h:2")],
                token: "demo-uid".into(),
                id: None,
            },
            addresses: &Addresses {
                listen_client_url: "http://0.0.0.0:3".into(),
                listen_peer_url: "http://0.0.0.0:2".into(),
                listen_metrics_url: "http://0.0.0.0:4".into(),
                advertise_client_url: "http://h:3".into(),
                advertise_peer_url: "http://h:2".into(),
            },
            certificates: &Sides {
                peer: None,
                client: Some(CertificateFiles {
                    certificate: "/t/server.crt".into(),
                    key: "/t/server.key".into(),
                    authorities: "/t/ca.crt".into(),
                }),
            },
            data_dir: "/d/data",
            log_file: Some("/d/log"),
            first_start,
            initial_check: true,
        })
    }

    #[test]
    fn a_member_gets_the_expected_command_line() {
        let extra = [("max-txn-ops", "256"), ("bcrypt-cost", "9")];
        let flags = rendered("3.5.35", ClusterState::Existing, true, &extra);
        let expected = [
            "--name=demo-b",
            "--data-dir=/d/data",
            "--listen-peer-urls=http://0.0.0.0:2",
            "--initial-advertise-peer-urls=http://h:2",
            "--listen-client-urls=http://0.0.0.0:3",
            "--advertise-client-urls=http://h:3",
            "--listen-metrics-urls=http://0.0.0.0:4",
            "--cert-file=/t/server.crt",
            "--key-file=/t/server.key",
            "--trusted-ca-file=/t/ca.crt",
            "--client-cert-auth=true",
            "--initial-cluster=demo-a=http://h:1,demo-b=http://h:2",
            "--initial-cluster-state=existing",
            "--initial-cluster-token=demo-uid",
            "--logger=zap",
            "--log-outputs=/d/log",
            "--enable-log-rotation=true",
            "--log-rotation-config-json={\"maxsize\":16,\"maxage\":0,\"maxbackups\":2,\"localtime\":false,\"compress\":false}",
            "--quota-backend-bytes=1073741824",
            "--max-request-bytes=10485760",
            "--auto-compaction-mode=periodic",
            "--auto-compaction-retention=1h",
            "--log-level=warn",
            "--experimental-initial-corrupt-check=true",
            "--bcrypt-cost=9",
            "--max-txn-ops=256",
        ];
        assert_eq!(flags, expected);
    }

    #[test]
    fn only_the_first_start_of_an_initial_member_uses_state_new() {
        for (state, first, expected) in [
            (ClusterState::New, true, "new"),
            (ClusterState::New, false, "existing"),
            (ClusterState::Existing, true, "existing"),
            (ClusterState::Existing, false, "existing"),
        ] {
            let flags = rendered("3.6.16", state, first, &[]);
            assert!(flags.contains(&format!("--initial-cluster-state={expected}")), "{state:?} {first}");
        }
    }

    #[test]
    fn the_initial_check_flag_depends_on_the_version_and_merges_with_feature_gates() {
        let old = "--experimental-initial-corrupt-check=true";
        let new = "--feature-gates=InitialCorruptCheck=true";
        let other = (FEATURE_GATES, "CompactHashCheck=true");
        for (version, extra, expected) in [
            ("3.5.35", &[][..], Some(old)),
            ("3.6.16", &[], Some(new)),
            ("3.7.3", &[], Some(new)),
            ("3.7.3", &[(FEATURE_GATES, "")], Some(new)),
            ("3.7.3", &[other], Some("--feature-gates=InitialCorruptCheck=true,CompactHashCheck=true")),
            ("3.5.35", &[UNCHECKED], None),
            ("3.6.16", &[UNCHECKED], None),
            ("3.7.3", &[UNCHECKED, other], Some("--feature-gates=CompactHashCheck=true")),
        ] {
            let flags = rendered(version, ClusterState::New, true, extra);
            let found: Vec<_> = flags
                .iter()
                .filter(|flag| flag.contains("orrupt") || flag.contains("gates"))
                .collect();
            assert_eq!(found, expected.iter().collect::<Vec<_>>(), "{version} {extra:?}");
        }
    }
}
