//! Installs the binaries and the agent CA on hosts, and starts their agents.

mod binary;
mod build;
mod etcd;

use std::{
    collections::{BTreeMap, BTreeSet},
    env::consts::ARCH,
    path::Path,
};

use futures::future::join_all;
use jiff::{SignedDuration, Timestamp};
use quorate_api::manifest::hosts::HostSpec;
use quorate_pki::SecretKey;
use quorate_plan::{CLOCKS_DIFFER, EtcdVersion};
use quorate_util::files;
use tokio::io::empty;

pub use self::etcd::default_version;
use self::{binary::Binary, build::Build};
use super::{Admin, collect_results, ssh};
use crate::{
    error::{HostsError, Result},
    hosts::{
        authority::AgentCa,
        host_dir::{AGENT, HostDir},
        stored_state::StoredState,
    },
    supervisor::binaries::Binaries,
};

const BINARY: &str = "/usr/local/bin/quorate";
const CURRENT_EXE: &str = "/proc/self/exe";
const UNIT: &str = include_str!("../../../../../../packaging/hosts/quorate.service");
const SHUTDOWN_UNIT: &str = include_str!("../../../../../../packaging/hosts/quorate-shutdown.service");
/// The clock skew at which a host is rejected. Certificates are backdated by only two hours. The limit is
/// slightly less than an hour so that it also catches a wrong time zone.
const MAX_CLOCK_SKEW: SignedDuration = SignedDuration::from_mins(55);

/// The result of inspecting a host over SSH.
#[derive(Debug)]
struct Inspection {
    architecture: String,
    /// The installed Quorate, if there is one that runs.
    build: Option<Build>,
    clock_offset: SignedDuration,
    /// The [`Binary::sum`] of each installed binary, by path.
    binaries: BTreeMap<String, String>,
    /// The agent CA, if the host belongs to a cluster.
    pem: Option<SecretKey>,
    /// The data directory of a member, if the host has one.
    data: Option<String>,
}

impl Inspection {
    /// Returns whether the host can run the binaries of this machine.
    fn has_same_architecture(&self) -> bool {
        self.architecture == ARCH
    }
}

/// A set of hosts that have been inspected over SSH but not changed yet.
#[derive(Debug)]
pub struct Installation {
    hosts: Vec<(HostSpec, Result<Inspection>)>,
    /// The client for the agents on these hosts. It uses the agent CA in the local directory, falling back to
    /// a CA found on the hosts and then to a new CA.
    pub admin: Admin,
}

impl Installation {
    /// Inspects the hosts over SSH.
    ///
    /// # Errors
    /// Returns an error if the local directory cannot be read.
    pub async fn inspect(dir: HostDir, named: &[HostSpec]) -> Result<Self> {
        let hosts = join_all(named.iter().map(async |host| (host.clone(), inspect(host).await))).await;

        let local_pem = files::read(&dir.authority())?.map(SecretKey::new);
        let existing_pem = local_pem
            .or_else(|| hosts.iter().find_map(|(_, inspection)| inspection.as_ref().ok()?.pem.clone()));
        let pem = match existing_pem {
            Some(pem) => pem,
            None => AgentCa::generate()?,
        };

        Ok(Self { admin: Admin::new(dir, pem, named)?, hosts })
    }

    /// Returns whether any reachable host belongs to a cluster.
    pub fn has_cluster(&self) -> bool {
        self.reached().any(|(_, inspection)| inspection.pem.is_some())
    }

    /// Checks that a new, empty cluster would not displace existing data. A reinstalled host may have kept
    /// its data disk.
    ///
    /// # Errors
    /// Returns an error that lists the hosts with member data.
    pub fn check_empty(&self) -> Result<()> {
        collect_results(self.reached().map(|(host, inspection)| check_no_data(host, inspection))).map(drop)
    }

    /// Checks that the installation would not discard a member by accident. A host whose disk is not mounted
    /// looks like a wiped host.
    ///
    /// # Errors
    /// Returns an error that lists the hosts that had a member but have no cluster state.
    pub(crate) fn check_kept(&self, state: &StoredState) -> Result<()> {
        let checks = self
            .reached()
            .map(|(host, inspection)| check_member_kept(state, host, inspection));
        collect_results(checks).map(drop)
    }

    /// Deletes the agent CA from the hosts that did not become part of the cluster.
    pub async fn withdraw(&self, report: &dyn Fn(&str)) {
        let withdrawals = self.reached().map(|(host, _)| ssh::run(host, &["withdraw"], empty()));
        if let Err(error) = collect_results(join_all(withdrawals).await) {
            report(&format!("warning: cannot delete {AGENT}/agents.pem, so delete it manually on {error}"));
        }
    }

    /// Stops the agent and the member on each host, and deletes everything that Quorate created there,
    /// **including the member's data**. Reports the paths that remain. Safe to run again.
    ///
    /// The caller must first take the hosts out of their cluster, or confirm that the cluster is to be deleted.
    ///
    /// # Errors
    /// Returns an error that lists the hosts that are unreachable, that belong to another cluster, or on which
    /// the removal failed. The other hosts are uninstalled regardless.
    pub async fn uninstall(&self, report: &dyn Fn(&str)) -> Result<()> {
        let removals = self
            .hosts
            .iter()
            .map(|(host, inspection)| self.uninstall_host(host, inspection, report));
        collect_results(join_all(removals).await).map(drop)
    }

    async fn uninstall_host(
        &self,
        host: &HostSpec,
        inspection: &Result<Inspection>,
        report: &dyn Fn(&str),
    ) -> Result<()> {
        self.check_cluster(&host.name, inspection.as_ref().map_err(HostsError::clone)?)?;

        let output = ssh::run(host, &["uninstall"], empty()).await?;
        let retained: Vec<_> = output.lines().filter_map(|line| line.strip_prefix("kept ")).collect();
        if !retained.is_empty() {
            report(&format!(
                "kept {} on {}, which the installation did not create",
                retained.join(", "),
                host.name
            ));
        }
        Ok(())
    }

    fn reached(&self) -> impl Iterator<Item = (&HostSpec, &Inspection)> {
        self.hosts
            .iter()
            .filter_map(|(host, inspection)| Some((host, inspection.as_ref().ok()?)))
    }

    /// Checks that all hosts are usable, and returns warnings for the user. A host that is already in the
    /// cluster state may be unreachable.
    ///
    /// # Errors
    /// Returns an error that lists every problem found.
    pub fn check(&self, state: Option<&StoredState>) -> Result<Vec<String>> {
        let known_hosts = state.map(|state| state.hosts.as_slice()).unwrap_or_default();
        let is_known = |host: &HostSpec| known_hosts.iter().any(|other| other.spec.host() == host.host());

        let warnings = self.hosts.iter().map(|(host, inspection)| match inspection {
            Err(error) if is_known(host) => Ok(Some(format!("skipping installation on {error}"))),
            Err(error) => Err(error.clone()),
            Ok(inspection) => self.check_host(host, inspection),
        });
        Ok(collect_results(warnings)?.into_iter().flatten().collect())
    }

    fn check_cluster(&self, name: &str, inspection: &Inspection) -> Result<()> {
        if inspection.pem.as_ref().is_some_and(|pem| *pem != self.admin.pem) {
            return Err(HostsError::Refused(format!(
                "{name} has a different agents.pem, so it belongs to another cluster: if the host was \
                 forgotten before a `quorate host rekey`, stop its agent and delete {AGENT} on the host; if \
                 the rekey ran on another machine, delete {} on this machine",
                self.admin.dir.authority().display()
            )));
        }
        Ok(())
    }

    fn check_host(&self, host: &HostSpec, inspection: &Inspection) -> Result<Option<String>> {
        let name = &host.name;
        self.check_cluster(name, inspection)?;
        build::check_not_newer(host, inspection)?;

        let skew = inspection.clock_offset.abs();
        let minutes = (skew.as_secs() + 30) / 60;
        let direction = if inspection.clock_offset.is_positive() {
            "ahead of"
        } else {
            "behind"
        };
        let message = format!(
            "the clock of {name} is {minutes} min {direction} the clock of this machine: synchronize the \
             clocks with NTP"
        );

        if skew >= MAX_CLOCK_SKEW {
            return Err(HostsError::Refused(message));
        }
        Ok((skew > CLOCKS_DIFFER).then_some(message))
    }

    /// Installs the binaries that differ, and starts each agent or restarts it if it is outdated. Does not
    /// stop any member. A host with another architecture keeps its binaries, with a warning if its Quorate differs.
    ///
    /// # Errors
    /// Returns an error if a host lacks an etcd version that is not available locally either, or if the
    /// installation fails on a host.
    pub async fn install(
        &self,
        binaries: &Binaries,
        versions: &BTreeSet<EtcdVersion>,
        report: &dyn Fn(&str),
    ) -> Result<()> {
        let etcd_binaries = self.required_binaries(binaries, versions, report).await?;
        if !self.admin.dir.is_of_agent() {
            for binary in &etcd_binaries {
                binary.keep_copy(&self.admin.dir.binary_copies()).await?;
            }
        }

        let installations = self.reached().map(async |(host, inspection)| {
            for binary in etcd_binaries.iter().filter(|binary| binary.needs_upload(inspection)) {
                report(&format!("installing {} on {}", binary.install_path, host.name));
                binary.put(host).await?;
            }
            ssh::run(host, &["start", UNIT, SHUTDOWN_UNIT], self.admin.pem.reveal().as_bytes()).await
        });
        collect_results(join_all(installations).await).map(drop)
    }

    /// Reports the binaries that [`Self::install`] would install, without changing anything.
    ///
    /// # Errors
    /// Returns the error that [`Self::install`] would return before it changes a host.
    pub async fn preview(
        &self,
        binaries: &Binaries,
        versions: &BTreeSet<EtcdVersion>,
        report: &dyn Fn(&str),
    ) -> Result<()> {
        for binary in self.required_binaries(binaries, versions, report).await? {
            let due = self.reached().filter(|(_, inspection)| binary.needs_upload(inspection));
            let hosts: Vec<_> = due.map(|(host, _)| host.name.as_str()).collect();
            if !hosts.is_empty() {
                report(&format!("would install {} on {}", binary.install_path, hosts.join(", ")));
            }
        }
        Ok(())
    }

    /// Returns the binaries that the hosts must have, and checks that they can get them.
    async fn required_binaries(
        &self,
        binaries: &Binaries,
        versions: &BTreeSet<EtcdVersion>,
        report: &dyn Fn(&str),
    ) -> Result<Vec<Binary>> {
        let mut executables = vec![Binary::read(Path::new(CURRENT_EXE), BINARY.into()).await?];
        for version in versions {
            executables.extend(self.etcd_binaries(binaries, *version, versions, report).await?);
        }

        let foreign: Vec<_> = self
            .reached()
            .filter(|(_, inspection)| !inspection.has_same_architecture())
            .collect();
        if !foreign.is_empty() {
            let current = Build::current().await?;
            let warnings = foreign
                .iter()
                .map(|(host, inspection)| build::check_foreign(host, inspection, &executables, &current));
            for warning in collect_results(warnings)?.iter().flatten() {
                report(&format!("warning: {warning}"));
            }
        }

        Ok(executables)
    }

    /// Returns whether the host was reachable over SSH.
    pub(super) fn has_reached(&self, host: &HostSpec) -> bool {
        self.reached().any(|(other, _)| other == host)
    }

    /// Returns all hosts that were passed to [`Self::inspect`], reachable or not.
    pub(super) fn named(&self) -> impl Iterator<Item = &HostSpec> {
        self.hosts.iter().map(|(host, _)| host)
    }
}

impl Admin {
    /// Installs a new agent CA on all hosts. An interrupted rekey can be run again from the start, because it
    /// only needs SSH.
    ///
    /// # Errors
    /// Returns an error if a host is unreachable over SSH, or if its agent does not respond afterwards.
    pub async fn rekey(&self) -> Result<()> {
        let hosts = self.hosts().await;
        collect_results(join_all(hosts.iter().map(inspect)).await)?;

        let pem = AgentCa::generate()?;
        if !self.dir.is_of_agent() {
            files::write_private(&self.dir.authority(), pem.reveal())?;
        }

        let restarts = hosts
            .iter()
            .map(|host| ssh::run(host, &["start", UNIT, SHUTDOWN_UNIT], pem.reveal().as_bytes()));
        collect_results(join_all(restarts).await)?;

        let renewed = Self::new(self.dir.clone(), pem, &hosts)?;
        collect_results(join_all(hosts.iter().map(|host| renewed.await_agent(host))).await).map(drop)
    }
}

fn check_no_data(host: &HostSpec, inspection: &Inspection) -> Result<()> {
    let Some(data) = &inspection.data else {
        return Ok(());
    };

    Err(HostsError::Refused(format!(
        "{} has data from a previous cluster in {data}: restore from a copy of the newest such \
         directory with `quorate restore -f FILE --from COPY`, or move the directory away",
        host.name
    )))
}

fn check_member_kept(state: &StoredState, host: &HostSpec, inspection: &Inspection) -> Result<()> {
    let name = &host.name;
    let Ok(known) = state.host(name) else {
        return Ok(());
    };
    let Some(member) = state.member_on(known) else {
        return Ok(());
    };

    let was_run_by_agent = member.started && member.manual_peer_url.is_none();
    if !was_run_by_agent || inspection.pem.is_some() {
        return Ok(());
    }

    // `host add` discards a member only at the recorded address. Elsewhere, the member may still be running.
    let address = host.host();
    let command = if known.spec.host() == address {
        format!("`quorate host add {name}={address}`")
    } else {
        format!("`quorate host forget {name}`, and list the host at {address} under a new name")
    };
    Err(HostsError::Refused(format!(
        "{name} has no cluster state in {AGENT}: mount its disk, or discard member {} with {command}",
        member.name
    )))
}

async fn inspect(host: &HostSpec) -> Result<Inspection> {
    let output = ssh::run(host, &["inspect"], empty()).await?;
    let values = |word: &'static str| output.lines().filter_map(move |line| line.strip_prefix(word));

    let time = values("time ").find_map(|seconds| Timestamp::from_second(seconds.parse().ok()?).ok());
    let time =
        time.ok_or_else(|| HostsError::Failed(format!("{}: cannot run a shell over SSH", host.name)))?;
    let binaries = values("program ").filter_map(|line| line.rsplit_once(' '));
    let pem: String = values("authority ").flat_map(|line| [line, "\n"]).collect();

    Ok(Inspection {
        architecture: values("processor ").collect(),
        build: Build::read(values("build ")),
        clock_offset: time.duration_since(Timestamp::now()),
        binaries: binaries.map(|(sum, path)| (path.to_owned(), sum.to_owned())).collect(),
        data: values("data ").next().map(str::to_owned),
        pem: (!pem.is_empty()).then(|| SecretKey::new(pem)),
    })
}
