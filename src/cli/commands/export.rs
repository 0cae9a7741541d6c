//! `quorate export`: writes the files and steps needed to run a cluster without Quorate.
//!
//! Members keep their data, addresses and certificates, and restart once.

use std::{collections::BTreeMap, fs, os::unix::fs::DirBuilderExt, path::Path};

use jiff::Timestamp;
use quorate_join::authority_files;
use quorate_pki::{CaSet, Password, UserCredentials};
use quorate_plan::{
    Member, Policy, Side, Sides,
    auth::{ADMIN, CLIENT},
    status::{ClusterStatus, ConditionType},
};
use quorate_standalone::{
    hosts::{
        admin::Admin,
        host_dir::{AGENT, ETCD_BINARY_DIR},
    },
    supervisor::{cluster_dir::ClusterDir, tls::read_authorities},
};
use quorate_util::{
    files::{self, FileError},
    subprocess::quoted,
};

use crate::cli::{
    client::direct::Direct,
    ui::exit::{self, CommandError, ExitCode},
};

/// A shell command that stops an agent and leaves its etcd running, with or without systemd.
const STOP_AGENT: &str = r#"if [ -d /run/systemd/system ]; then systemctl disable --now quorate; else sed -i /quorate.agent/d /etc/rc.local; read pid </run/quorate-agent.pid; kill $(grep PPid /proc/$pid/status | cut -f2) $pid; fi"#;

/// The contents of an export directory.
pub(crate) struct Export {
    pub files: BTreeMap<String, String>,
    /// The member names in restart order, with the leader last.
    pub order: Vec<String>,
    steps: String,
}

impl Export {
    /// Creates an export with the files that all platforms share.
    ///
    /// The CA files have the names that `spec.bootstrap.join.tls` expects.
    pub(crate) fn new(
        status: &ClusterStatus,
        authorities: &Sides<CaSet>,
        password: Option<&Password>,
    ) -> Result<Self, CommandError> {
        let is_changing = status.joining().is_some() || status.operation.is_some();
        let are_all_ready = status.holds(ConditionType::Available) && status.ready_members == status.size;
        if is_changing || !are_all_ready {
            return Err(CommandError::new(
                ExitCode::Refused,
                "cannot export the cluster: all members must be ready, with no operation or migration in \
                 progress; check `quorate status`",
            ));
        }

        let endpoints = status
            .members
            .iter()
            .map(|member| member.client_url.as_str())
            .collect::<Vec<_>>()
            .join(",");
        let mut files = BTreeMap::from([("endpoints".to_owned(), endpoints.clone())]);
        if authorities.client.issuer().is_some() {
            let client = UserCredentials {
                name: CLIENT,
                endpoints: &endpoints,
                password: None,
                logs_in: false,
                renamed: &BTreeMap::new(),
            };
            files = authorities.client.files_of(
                &client,
                &files,
                Timestamp::now(),
                Policy::default().certificate_lifetime,
            )?;
        }

        for side in Side::ALL {
            let cas = authorities.get(side);
            if let Some(issuer) = cas.issuer() {
                let [certificate_file, key_file] = authority_files(side);
                files.insert(certificate_file.to_owned(), cas.bundle());
                files.insert(key_file.to_owned(), issuer.key().reveal().to_owned());
            }
        }
        if let Some(password) = password {
            files.extend([("username".into(), ADMIN.into()), ("password".into(), password.reveal().into())]);
        }

        let mut order: Vec<_> = status.members.iter().map(|member| member.name.clone()).collect();
        order.sort_by_key(|name| Some(name) == status.leader.as_ref());
        Ok(Self { files, order, steps: steps_header(status) })
    }

    /// Appends a step to `steps.sh`: a comment followed by its commands.
    pub(crate) fn step(&mut self, description: &str, commands: &[String]) {
        self.steps += &format!("\n# {description}\n{}\n", commands.join("\n"));
    }

    /// Creates the directory `to` and writes the files into it, readable only by the owner.
    pub(crate) fn write(mut self, to: &Path) -> Result<(), CommandError> {
        fs::DirBuilder::new()
            .mode(0o700)
            .create(to)
            .map_err(|error| FileError::io("creating", to, error))?;

        self.files.insert("steps.sh".into(), self.steps);
        for (name, text) in &self.files {
            files::write_private(&to.join(name), text)?;
        }

        exit::print(&format!(
            "exported the cluster without changing it; to take it over, follow the steps in {}\n\
             keep that directory secret: it can contain private keys and passwords\n",
            to.join("steps.sh").display()
        ))
    }
}

/// Returns the comments at the top of `steps.sh`.
fn steps_header(status: &ClusterStatus) -> String {
    let mut header = "# Run these steps in this directory, one at a time or with `sh -e steps.sh`.\n\
                      # Each member restarts once, the leader last.\n\
                      # Afterwards, Quorate no longer takes backups, defragments or replaces members.\n\
                      # Never start a member on an emptied data directory: remove it from the cluster first.\n"
        .to_owned();

    let sides = status.certificates.iter().flat_map(|all| [&all.peer, &all.client]).flatten();
    if let Some(end) = sides.filter_map(|side| side.expires.as_ref()).min() {
        header += &format!(
            "# The member certificates expire at {end}. Issue new certificates before then.\n\
             # etcd reloads them without a restart.\n"
        );
    }
    header
}

/// Builds the export of a cluster in local mode.
pub(crate) async fn for_local(dir: &ClusterDir) -> Result<Export, CommandError> {
    let authorities =
        Sides { peer: read_authorities(dir, Side::Peer)?, client: read_authorities(dir, Side::Client)? };
    build(dir, dir, authorities, BTreeMap::new(), false).await
}

/// Builds the export of a cluster on hosts.
pub(crate) async fn for_hosts(admin: &Admin) -> Result<Export, CommandError> {
    let replica = admin.survey().await?.replica;
    let state = &replica.state;

    let mut hosts = BTreeMap::new();
    for host in &state.hosts {
        let destination = host.spec.ssh.clone().unwrap_or(host.spec.host());
        hosts.insert(host.spec.name.clone(), format!("ssh {}", quoted(destination)));
    }

    let logs_in = state.has_adopted_login() || state.has_optional_client_certificates();
    let authorities = Sides::each(|side| replica.authorities(side));
    build(admin, &ClusterDir::new(AGENT), authorities, hosts, logs_in).await
}

/// Builds an export. `dir` holds the members' directories, and `hosts` has the SSH command for each host.
/// `logs_in` tells whether an adoption has created the admin user.
async fn build(
    cluster: &impl Direct,
    dir: &ClusterDir,
    authorities: Sides<CaSet>,
    hosts: BTreeMap<String, String>,
    logs_in: bool,
) -> Result<Export, CommandError> {
    let (observed, status) = cluster.observed_and_shown().await?;

    // On hosts an admin password always exists, even if no etcd user has it.
    let is_used = logs_in || !observed.desired.knows_clients() || observed.record.join.is_some();
    let password = match &observed.credentials.login {
        Some(login) if is_used => Some(login.password()),
        _ => None,
    };
    let mut export = Export::new(&status.unwrap_or_default(), &authorities, password)?;

    if hosts.is_empty() {
        export.step(
            "Kill `quorate up` and leave the members running. Ctrl-C would stop them too.",
            &[format!("flock -n {0} true || kill -9 \"$(cat {0})\"", quoted(dir.lock().display()))],
        );
    } else {
        export.step(
            "Stop the agents and leave the members running. All SSH commands in this file need root.",
            &Vec::from_iter(hosts.values().map(|ssh| format!("{ssh} {}", quoted(STOP_AGENT)))),
        );
    }

    for name in export.order.clone() {
        let changed = || CommandError::failed(format!("member {name} changed during the export; try again"));
        let member = observed
            .members
            .iter()
            .find(|member| member.name.0 == name)
            .ok_or_else(changed)?;
        let metrics = observed
            .endpoints
            .get(&member.name)
            .and_then(|endpoints| endpoints.metrics_url.as_ref())
            .ok_or_else(changed)?;

        let home = quoted(dir.member(&member.name).root().display());
        let ssh = hosts.get(&member.node).map(String::as_str);
        let binary = match ssh {
            None => cluster.etcd(member)?,
            Some(_) => format!("{ETCD_BINARY_DIR}/{}/etcd", member.version).into(),
        };
        let flags = cluster.flags_of(member).await?.ok_or_else(changed)?;
        export
            .files
            .insert(format!("{name}.sh"), start_script(member, &home, &binary, &flags));

        let mut commands = restart_commands(&name, &home, ssh);
        commands.push(format!(
            "until curl -gfs --noproxy '*' {}; do sleep 1; done; sleep 3",
            quoted(format!("{metrics}/readyz"))
        ));
        export.step(
            &format!("Restart {name}. From now on, have systemd or another supervisor run its start.sh."),
            &commands,
        );
    }

    Ok(export)
}

/// Returns the commands that install a member's start script and restart the member with it.
fn restart_commands(name: &str, home: &str, ssh: Option<&str>) -> Vec<String> {
    let stop = format!(
        "pid=$(grep ^pid: {home}/pid | cut -c6-); kill $pid; while [ -e /proc/$pid/cwd ]; do sleep 0.1; done"
    );
    let start = format!("setsid -f sh {home}/start.sh </dev/null >>{home}/stderr.log 2>&1");
    let Some(ssh) = ssh else {
        return vec![format!("cp {name}.sh {home}/start.sh"), stop, start];
    };

    let remote = |command: String| format!("{ssh} {}", quoted(command));
    let copy = remote(format!("install -o quorate /dev/stdin {home}/start.sh"));
    let start = remote(format!("setpriv --reuid=quorate --regid=quorate --clear-groups {start}"));
    vec![format!("{copy} <{name}.sh"), remote(stop), start]
}

fn start_script(member: &Member, home: &str, binary: &Path, flags: &[String]) -> String {
    let variables = member.options.extra_env.iter().map(|(name, value)| format!("{name}={value}"));
    let words: Vec<_> = variables
        .chain([binary.display().to_string()])
        .chain(flags.iter().cloned())
        .map(quoted)
        .collect();
    format!("#!/bin/sh\ncd {home} && exec env {}\n", words.join(" \\\n  "))
}
