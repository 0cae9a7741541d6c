//! Creates a cluster on hosts: empty, from a backup, by adoption or by migration.

use std::path::PathBuf;

use jiff::Timestamp;
use quorate_api::{
    BackupSource, defaults_among,
    manifest::{
        Manifest,
        hosts::{self, HostSettings, HostSpec},
    },
};
use quorate_backup::SourceCredentials;
use quorate_join::Access;
use quorate_pki::Password;
use quorate_plan::Side;
use quorate_standalone::{
    hosts::{
        admin::{
            Admin, adopt, check_successors, default_version,
            setup::{self, Inspected, Install},
        },
        changes,
        own_ca::{NewCas, check_issuers},
        stored_state::{HostEntry, Replica, StoredState},
    },
    restorer::{
        Purpose,
        on_hosts::{Cluster, Data, binaries},
    },
    supervisor::{
        logins::Logins,
        state::RecordFile,
        tls::{ensure_password, foreign_client_files},
    },
};

use super::{data::HostsRestorer, refused};
use crate::cli::{
    client::restorer::Restorer,
    cluster_dir::refuse_foreign_files,
    commands::{
        backup::{
            preview,
            restore::{self, Receiver},
        },
        dry_run,
        join::inspect_source,
    },
    manifest::risks,
    ui::{
        exit::{self, CommandError},
        timeout::Deadline,
    },
};

/// The creation of a cluster on hosts that have none.
pub(super) struct Creation<'a> {
    pub inspected: &'a Inspected,
    pub manifest: &'a Manifest,
    pub logins: Logins<Password>,
    /// The etcd binaries from `--etcd`.
    pub etcd: &'a [PathBuf],
    pub dry_run: bool,
}

impl Creation<'_> {
    /// Creates the cluster, with the data in `from` if that is given. The deadline applies to that restore.
    pub(crate) async fn run(
        &self,
        from: Option<&BackupSource>,
        purpose: Purpose,
        deadline: Deadline,
    ) -> Result<(), CommandError> {
        let Inspected { installation, hosts, .. } = self.inspected;
        let manifest = self.manifest;
        hosts::check_size(manifest.spec.size, hosts.len()).map_err(refused)?;
        changes::check_manifest(manifest, &self.settings(), None).map_err(refused)?;
        let access = Access::from_host_settings(&self.settings())?;
        setup::check(installation, None, &exit::note)?;

        refuse_foreign_files(foreign_client_files(&self.admin().dir)?)?;

        if manifest.spec.bootstrap.as_ref().is_some_and(|bootstrap| bootstrap.adopt) {
            return self.adopt(&access).await;
        }
        let hosts = &installation.with_default_listen(hosts).await?;
        if manifest.spec.join().is_some() {
            return self.join(hosts).await;
        }

        let cluster = Receiver { name: &manifest.name, spec: &manifest.spec, current: (None, None) };
        let origin = match from {
            Some(from) => restore::find_optional(from, cluster).await?,
            None => None,
        };
        if origin.is_none() {
            installation.check_empty()?;
        }

        let binaries = binaries(self.admin(), self.etcd).await?;
        let cluster = RecordFile::new(manifest, defaults_among(default_version(installation, &binaries)));
        for warning in risks(&cluster.name, &cluster.spec) {
            exit::warn(&warning);
        }

        let mut replica = Replica::from(StoredState::new(cluster, Vec::new()));
        replica.import_cas(&access, Timestamp::now())?;
        check_issuers(&replica, &NewCas::default(), hosts, &manifest.spec)?;

        let source = match &origin {
            Some(origin) => origin.credentials().await?,
            None => SourceCredentials::NoData,
        };
        let plan =
            self.admin()
                .plan_credentials(&replica, &source, purpose.declared(&replica.state.cluster))?;
        let is_reported = origin.is_some() || !plan.inheritance.set_aside.is_empty();

        self.announce("creating", hosts).await?;
        if self.dry_run {
            if let Some(origin) = origin {
                preview::run(origin, &manifest.spec, (None, None)).await?;
            }
            if is_reported {
                restore::print_notes(&[plan.inheritance.note()])?;
            }
            return self.install(hosts, &replica.state.cluster).await.map(drop);
        }

        replica.state.hosts = self.install(hosts, &replica.state.cluster).await?;
        // The users' passwords are sealed with the admin password, which the backup may replace.
        let notes = self.admin().inherit(&mut replica, plan)?;
        self.prepare(&mut replica).await?;

        match origin {
            Some(origin) => {
                let cluster = Cluster::new(self.admin(), replica, self.etcd).having_inherited(notes);
                let restorer = HostsRestorer { cluster, bootstrap: None };
                restorer.replace(Data::Backup(origin), purpose, deadline).await
            }
            None => {
                if is_reported {
                    restore::print_notes(&notes)?;
                }
                self.bootstrap(&replica).await
            }
        }
    }

    /// Takes over the members on the hosts. Nothing is written to their cluster until the hosts are ready.
    async fn adopt(&self, access: &Access) -> Result<(), CommandError> {
        let specified = &self.inspected.hosts;
        let running = adopt(self.manifest, specified, access).await?;
        let hosts = running.keep_listen_addresses(specified).await?;
        hosts::check(&hosts).map_err(refused)?;

        for warning in running.compare_urls(specified, &hosts).await? {
            exit::warn(&warning);
        }
        if running.has_optional_client_certificates() {
            changes::check_users(self.manifest, &self.settings()).map_err(refused)?;
        }
        check_successors(&running, &hosts, access).await?;

        self.announce("adopting", &hosts).await?;
        if self.dry_run {
            return self.install(&hosts, &running.cluster).await.map(drop);
        }

        let entries = self.install(&hosts, &running.cluster).await?;
        let mut replica = running.replica(entries, access)?;
        self.prepare(&mut replica).await?;

        running.admit_agents(self.admin(), access).await?;
        self.bootstrap(&replica).await
    }

    /// Starts a migration. Nothing is written to the source cluster until the hosts are ready.
    async fn join(&self, hosts: &[HostSpec]) -> Result<(), CommandError> {
        self.announce("migrating to", hosts).await?;
        if self.dry_run {
            return Ok(());
        }

        let (joiner, source, access) = inspect_source(self.manifest, &self.admin().dir, false).await?;
        let cluster = RecordFile::from_join(self.manifest, joiner.check(&source, &access)?.join);
        let entries = self.install(hosts, &cluster).await?;
        let mut replica = Replica::from(StoredState::new(cluster, entries));
        self.prepare(&mut replica).await?;

        for (side, entries) in joiner.begin(&source, &access).await?.authorities {
            replica.change_authorities(side, entries);
        }
        self.bootstrap(&replica).await
    }

    /// Checks the listen addresses, and prints what is about to happen.
    async fn announce(&self, action: &str, hosts: &[HostSpec]) -> Result<(), CommandError> {
        self.inspected.installation.check_listen(hosts).await?;

        let Manifest { name, spec, .. } = self.manifest;
        let mut text = format!("{action} cluster {name} with {} members on these hosts:\n", spec.size);
        for host in hosts {
            let listen = Vec::from_iter(host.listens_on(Side::Client).iter().map(ToString::to_string));
            let listen = if listen.is_empty() {
                "all addresses".to_owned()
            } else {
                listen.join(", ")
            };
            text +=
                &format!("  {} at {}, listening on {listen}\n", host.name, host.socket(host.client_port()));
        }
        exit::print(&text)
    }

    /// Installs the agents. A dry run only prints what it would install.
    async fn install(
        &self,
        hosts: &[HostSpec],
        cluster: &RecordFile,
    ) -> Result<Vec<HostEntry>, CommandError> {
        let credential_groups = self.inspected.settings.as_ref().map(|settings| &settings.credential_groups);
        let installation = &self.inspected.installation;
        let binaries = &binaries(self.admin(), self.etcd).await?;
        let install =
            Install { hosts, cluster, state: None, credential_groups, from_manifest: true, binaries };

        if self.dry_run {
            dry_run::check_new(cluster)?;
            install.preview(installation, &exit::note).await?;
            return Ok(Vec::new());
        }
        Ok(install.run(installation, &exit::note).await?)
    }

    /// Completes the initial cluster state, tests the ports between its hosts, and tries the spec on them.
    async fn prepare(&self, Replica { state, .. }: &mut Replica) -> Result<(), CommandError> {
        state.apply_settings(&self.settings())?;
        let admin_password = ensure_password(&self.admin().dir)?;
        state.set_logins(self.logins.sealed(Some(&admin_password)));

        self.admin().check_ports(state, &state.hosts).await?;
        self.admin().try_spec(state).await.map_err(CommandError::from_first_trial)
    }

    async fn bootstrap(&self, replica: &Replica) -> Result<(), CommandError> {
        let Some(first) = replica.state.hosts.first() else {
            return Err(refused("the manifest lists no hosts"));
        };
        Ok(self.admin().found(replica, first).await?)
    }

    fn admin(&self) -> &Admin {
        &self.inspected.installation.admin
    }

    fn settings(&self) -> HostSettings {
        self.inspected.settings.clone().unwrap_or_default()
    }
}
