//! A model of the reconciler: observe, decide, and execute the steps in order until one fails. A pass keeps
//! no state for the next, so a crash is modeled by abandoning the pass.

use std::collections::BTreeMap;

use quorate_plan::{
    self as plan, Decision, Desired, Member, MemberListEntry, Membership, PlatformKind, ProbeError, Report,
    RuleDecision, Step, World, status, version,
};

use crate::{
    availability, configuration,
    invariants::{self, Violation},
    lasting::Flaw,
    messages,
    model::{Model, at, id_of},
    mutations::Mutation,
    security, status_checks,
};

impl Model {
    pub fn pass(&mut self, mutation: Option<Mutation>) -> Result<Decision, Violation> {
        self.coverage.passes += 1;
        self.renew_leaves();
        self.reschedule();
        let (mut world, from) = self.query()?;
        // Another invariant that fails first would hide the one that has to catch a mutation.
        let checks = |invariant| mutation.is_none_or(|mutation| mutation.invariant() == invariant);
        if checks(availability::SERVED_IN_TIME) {
            availability::check_deadline(self)?;
        }
        self.collect_comparison(&mut world);
        let mut distorted = mutation.map(|mutation| {
            let mut observed = world.clone();
            mutation.before(&mut observed, at(self.now));
            observed
        });
        let RuleDecision { rule, mut decision } = self.decide(distorted.as_mut().unwrap_or(&mut world));
        if self.checks_messages && mutation.is_none() {
            messages::check(&world, at(self.now))?;
        }
        let observed = distorted.as_ref().unwrap_or(&world);
        if !self.configurations.forgets {
            self.configurations.record.clone_from(&observed.configurations);
        }
        if let Some(mutation) = mutation {
            mutation.after(&mut decision, &world);
        }
        if !self.has_flaw(Flaw::ForgetsAttempts) {
            self.attempts = plan::retries::after(&world, &decision, at(self.now));
        }
        // Computing the status costs more than the rest of a pass.
        if self.rng.per_mille(20) || !self.machines.all.is_empty() {
            let described = status::describe(observed, &decision, None, None, at(self.now));
            assert!(described.conditions.len() >= 8, "all conditions are present");
            if mutation.is_none_or(Mutation::needs_machines) {
                status_checks::check(self, &world, &described)?;
            }
            if checks(availability::AVAILABLE) {
                availability::check_status(self, from, &described)?;
            }
        }
        self.trace_event(|| {
            let rule = rule
                .map(|rule| format!("\n{:>11}rule {}: {}", "", rule.name, rule.reason))
                .unwrap_or_default();
            format!("decided: {} {}{rule}", kinds(&decision), decision.reason())
        });
        let seen = !mutation.is_some_and(Mutation::unseen);
        if seen {
            invariants::decision(&world, &decision)?;
        }
        self.start_comparison(&world, &decision)?;
        if mutation.is_none_or(|mutation| mutation == Mutation::ComparisonUnseen) {
            self.comparisons.check_steps(&world, &decision)?;
        }
        for step in decision.steps() {
            if self.faulty && self.rng.per_mille(10) {
                self.coverage.hit("operator crashed before an effect");
                self.trace_event(|| format!("fault: the operator crashes before {}", step.kind()));
                self.stop_operator();
                break;
            }
            if seen {
                invariants::step(self, &world, from, step)?;
            }
            if mutation.is_none() {
                invariants::tried(&world, step)?;
                configuration::check_step(self, &world, step)?;
            }
            let had_access = self.has_operator_access();
            let result = self.adopt_or_execute(&world, step)?;
            self.check_access_after(step, had_access)?;
            self.coverage.steps += 1;
            self.count(&decision, step);
            self.trace_event(|| format!("    {} {}: {result:?}", step.kind(), step.member()));
            self.refresh_health();
            if checks(security::NEVER_WEAKENS) {
                security::check(self)?;
            }
            invariants::state(self)?;
            if self.faulty && self.rng.per_mille(10) {
                self.coverage.hit("operator crashed after an effect");
                self.trace_event(|| format!("fault: the operator crashes after {}", step.kind()));
                self.stop_operator();
                break;
            }
            if result.is_err() {
                break;
            }
            if self.faulty && self.rng.per_mille(30) {
                (self.inject)(self);
            }
        }
        self.serve(&world);
        Ok(decision)
    }

    fn refresh_health(&mut self) {
        if let Some(etcd) = self.etcd.take() {
            self.record_health(&etcd);
            self.etcd = Some(etcd);
        }
        self.record_availability(0);
    }

    fn count(&mut self, decision: &Decision, step: &Step) {
        let kind = decision.operation().map(|operation| operation.kind);
        match step {
            Step::Promote { .. } if kind == Some(plan::OperationKind::Replace) => {
                self.coverage.hit("move: added first");
            }
            Step::Remove { .. } if decision.reason().contains("removing it first") => {
                self.coverage.hit("move: removed first");
            }
            Step::Remove { .. } if decision.reason().contains("have the desired storage") => {
                self.coverage.hit("replacement for storage");
            }
            Step::Remove { .. } if kind == Some(plan::OperationKind::Replace) => {
                self.coverage.hit("replacement of lost data");
            }
            Step::Remove { .. } if decision.reason().contains("to scale in") => self.coverage.hit("scale in"),
            Step::Remove { .. } => self.coverage.hit("learner given up"),
            _ => {}
        }
    }

    /// Returns the observed state with the results of trials, and the time of its oldest part.
    pub fn observe(&mut self) -> Result<(World, i64), Violation> {
        let (mut world, from) = self.query()?;
        self.decide(&mut world);
        Ok((world, from))
    }

    /// Returns the observed state, and the time of its oldest part.
    pub fn query(&mut self) -> Result<(World, i64), Violation> {
        let mut from = self.now;
        self.read_tls_spec();
        self.refresh_health();
        let membership = self.member_list();
        if self.faulty && self.rng.per_mille(100) {
            let slice = self.rng.between(1, 300);
            self.pass_time(slice)?;
        }
        let mut members: Vec<Member> = Vec::with_capacity(self.members.len());
        let mut unresponsive = BTreeMap::new();
        let none = || vec![None; self.members.len()];
        let reports = self.etcd.as_ref().map_or_else(none, |etcd| etcd.reports(&self.members));
        for (index, fresh) in reports.into_iter().enumerate() {
            let result = fresh.clone().map(|report| (self.now, report));
            let last_report = std::mem::replace(&mut self.members[index].last_report, result);
            let report = match last_report {
                Some((when, old)) if self.faulty && self.now - when < 2000 && self.rng.per_mille(20) => {
                    self.coverage.hit("probe: stale");
                    from = from.min(when);
                    Some(old)
                }
                _ if self.faulty && fresh.is_some() && self.rng.per_mille(20) => {
                    self.coverage.hit("probe: unanswered");
                    None
                }
                _ => fresh,
            };
            let cut_off = self.is_cut_off();
            let responds = !cut_off && !self.environment.is_never_ready(&self.members[index]);
            let queried = self.strip_unqueried(index, report);
            let report = if responds { queried } else { None };
            let member = &self.members[index];
            if report.is_none() && (member.running() || cut_off) {
                let leaderless = member.joined && !member.served && !cut_off;
                let silence = if leaderless {
                    ProbeError::NoLeader
                } else {
                    ProbeError::Unresponsive(String::new())
                };
                unresponsive.insert(member.name.clone(), silence);
            }
            let observed = self.through_fault(member, self.observe_member(member, report));
            let observed = self.through_kubelet(member, observed);
            let observed = self.through_machine(member, observed);
            members.push(self.through_environment(member, observed));
        }
        let mut world = World {
            orphaned_volumes: self.volumes.iter().map(|volume| volume.name.clone()).collect(),
            lacks_service: false,
            pod_refusal: None,
            plaintext_volumes: self.plaintext_volumes(),
            successor: None,
            source_members: Vec::new(),
            backups: None,
            hosts: self.hosts(),
            auth: None,
            findings: Default::default(),
            restored: None,
            snapshots: self.observed_snapshots(),
            cluster: "demo".into(),
            uid: "uid".into(),
            desired: Desired {
                pod: self.pod_settings(self.template, self.in_place.desired()),
                ..self.desired.clone()
            },
            configurations: self.configurations.record.clone(),
            record: self.record.clone(),
            members,
            unresponsive,
            missing_role: None,
            login: Default::default(),
            rejected_logins: [].into(),
            attempts: self.attempts.clone(),
            failed_switch: Default::default(),
            trials: Default::default(),
            deferral: self.deferral.clone(),
            membership,
            certificates: self.observed_certificates(),
            divergence: self.comparisons.known.clone(),
            is_comparing: self.comparisons.is_running(),
            user_cas: Default::default(),
            platform: self.platform(),
            domain: None,
            policy: self.policy,
        };
        self.observe_access(&mut world);
        Ok((world, from))
    }

    pub fn platform(&self) -> PlatformKind {
        match self.formed {
            _ if self.machines.all.is_empty() => PlatformKind::Local,
            _ if self.desired.adopt => PlatformKind::Kubernetes,
            // The models bootstrap every cluster as on hosts.
            Some(_) if self.machines.nodes => PlatformKind::Kubernetes,
            _ => PlatformKind::Hosts,
        }
    }

    /// Removes the report fields that are queried only before a minor version change, unless they are due.
    fn strip_unqueried(&mut self, index: usize, report: Option<Report>) -> Option<Report> {
        let (current, desired) = (self.members[index].version, self.desired.version);
        let mut report = report?;
        let mut unreachable = || self.faulty && self.rng.per_mille(30);
        let is_queried = version::should_query_cluster_version(current, desired)
            || version::is_storage_behind(current, report.storage);
        if !is_queried || unreachable() {
            report.cluster_version = None;
        }
        if !version::should_query_raft_snapshots(current, desired) || unreachable() {
            report.raft_snapshots = None;
        }
        Some(report)
    }

    /// Returns the member list that the members have stored.
    pub fn stored_members(&self) -> Vec<MemberListEntry> {
        let entries = self.etcd.iter().flat_map(|etcd| &etcd.entries);
        entries
            .map(|entry| MemberListEntry {
                id: id_of(entry.uid),
                name: entry.name.clone(),
                peer_urls: vec![entry.url.clone()],
                learner: entry.learner,
            })
            .collect()
    }

    fn member_list(&mut self) -> Membership {
        let unknown = |reason: &str, unconfirmed_members| Membership::Unknown {
            reason: reason.into(),
            unconfirmed_members,
        };
        let Some(etcd) = self.etcd.as_ref().filter(|_| !self.is_cut_off()) else {
            return unknown("no member answers", Vec::new());
        };
        let list = self.stored_members();
        if etcd.serving(&self.members).is_some() && !(self.faulty && self.rng.per_mille(20)) {
            return Membership::Known(list);
        }
        let somebody = self.members.iter().any(|member| member.joined);
        unknown("etcdserver: request timed out", if somebody { list } else { Vec::new() })
    }
}

fn kinds(decision: &Decision) -> String {
    let kinds: Vec<_> = decision.steps().iter().map(Step::kind).collect();
    match decision {
        Decision::Act { .. } => kinds.join(", ") + ":",
        Decision::Wait { .. } => "wait:".into(),
        Decision::Settled => "settled:".into(),
    }
}
