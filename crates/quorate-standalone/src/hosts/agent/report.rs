//! The agent's report on its host and its member.

use jiff::Timestamp;
use quorate_member::data::database_revision;
use quorate_plan::{Contents, Data, MemberName, Process, Sides, certificates::Certificates};

use super::Agent;
use crate::{
    hosts::protocol::{DataFault, MemberReport, Report},
    supervisor::{
        SupervisorError,
        binaries::Binaries,
        network::{MemberAddresses, Network},
        ports,
        state::MemberFile,
    },
};

impl Agent {
    pub(super) fn report(&self) -> Report {
        let now = Timestamp::now();
        let mut report = self.host_report(now);
        if let Some(name) = self.member() {
            self.add_member_report(&mut report, name, now);
        }
        report
    }

    fn host_report(&self, now: Timestamp) -> Report {
        // Rescanned because `up` installs binaries while the agent runs.
        let binaries = Binaries::installed(&self.binary_dir);
        let versions = binaries.versions().collect();
        *self.members.binaries.lock() = binaries;

        let Sides { peer, client } = self.members.observe_certificates().unwrap_or_else(|error| {
            Sides::each(|_| Certificates { defect: Some(error.to_string()), ..Certificates::default() })
        });

        Report {
            agent: self.id(),
            now,
            problem: self.member_error.borrow().clone(),
            versions,
            member: None,
            leaf_certificates: Sides { peer: peer.leaf_certificates, client: client.leaf_certificates },
            snapshots: self.members.snapshots.seen(),
            network: Network::default(),
            oom_killed: None,
            space: None,
            stall: None,
            failures: self.failures.all(),
            data_fault: None,
            integrity: None,
            database_revision: None,
            certificate_faults: Sides { peer: peer.defect, client: client.defect },
            has_skipped_trial: false,
            uncommitted_generation: self
                .replica()
                .filter(|replica| replica.state.extras.uncommitted.edited_from.is_some())
                .map(|replica| replica.state.cluster.generation),
            is_down: self.is_down(),
            instance: self.instance.clone(),
            store_id: self.store_id.borrow().clone(),
        }
    }

    fn add_member_report(&self, report: &mut Report, name: MemberName, now: Timestamp) {
        let observed = self.members.member(&name).and_then(|(dir, mut file)| {
            let (process, data) = self.members.state(&mut file, now)?;
            let site = MemberAddresses::for_member(&dir, &file)?;
            Ok((process, data, site, file))
        });

        let (process, data, config) = match observed {
            Ok((process, data, site, file)) => {
                let process = self.reported_process(&name, process, &site, &file, now);
                report.network = site.network;
                (process, data, Some((file.template(), file.ports.host())))
            }
            Err(error) => {
                let (reason, contents) = self.explain(&name, &error);
                let process = match self.members.running_since(&name, now) {
                    Some(since) => Process::Running { since },
                    None => Process::Blocked {
                        reason: format!("{reason}, or replace the member with `quorate replace {name}`"),
                        at: now,
                    },
                };
                (process, Data { started: true, contents }, None)
            }
        };

        report.oom_killed = self.members.oom_killed(&name);
        report.stall = self.members.stall(&name);
        report.space = quorate_member::space(&self.dir.member(&name).data());
        if !matches!(process, Process::Running { .. }) {
            report.database_revision = database_revision(&self.dir.member(&name).data());
        }

        report.member = Some(MemberReport { name, config, process, data: (&data).into() });
        report.integrity = data.integrity();
        report.data_fault = DataFault::from_contents(data.contents);
    }

    /// Adds what the agent knows about why a process is not running.
    fn reported_process(
        &self,
        name: &MemberName,
        process: Process,
        site: &MemberAddresses,
        file: &MemberFile,
        now: Timestamp,
    ) -> Process {
        match process {
            // A new member is added to etcd only once its ports are free.
            Process::NotStarted => match ports::check(site, &file.transport, &[]) {
                Ok(()) => process,
                Err(reason) => Process::Blocked { reason, at: now },
            },
            Process::Exited { .. } => match self.stop_reason() {
                Some(reason) => Process::Blocked { reason, at: now },
                None => process,
            },
            // The agent retries on its own, so the planner only needs to know how long that has failed.
            Process::Blocked { reason, at } => {
                Process::Blocked { reason, at: self.members.blocked_since(name).unwrap_or(at) }
            }
            Process::Running { .. } => process,
        }
    }

    /// Returns why the files of a member cannot be read, and what that proves about its data. Missing data counts as
    /// lost only if the disk marker shows that the right disk is mounted.
    fn explain(&self, name: &MemberName, error: &SupervisorError) -> (String, Contents) {
        let dir = self.dir.member(name);
        let reason = match (self.check_mounted(), error) {
            (Err(unmounted), _) => unmounted.to_string(),
            (Ok(()), SupervisorError::NoSuchMember(_))
                if quorate_member::data::contents(&dir.data()) == Contents::Absent =>
            {
                return (error.to_string(), Contents::Absent);
            }
            (Ok(()), SupervisorError::NoSuchMember(_)) => {
                format!("{} is missing: restore the file from a copy", dir.file().display())
            }
            (Ok(()), error) => error.to_string(),
        };

        (reason.clone(), Contents::Unreadable(reason))
    }
}
