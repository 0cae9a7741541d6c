//! The invariants about serving clients, checked against the true state.

use quorate_plan::{
    PlatformKind, Side, quorum,
    status::{ClusterStatus, ConditionType},
};

use crate::{
    invariants::{Violation, members, require},
    model::{Model, SimMember},
};

pub const SERVED_IN_TIME: &str = "a correct spec ends an outage within two minutes";
pub const AVAILABLE: &str = "Available means that a client can be served";

/// How long an outage may last although the spec could end it, in ms.
pub const DEADLINE: i64 = 120_000;

#[derive(Default)]
pub struct Availability {
    /// When a client could last be served.
    pub served_at: i64,
    /// For how long the spec could have ended the current outage, without the waits for a node.
    avoidable_outage: i64,
}

impl Model {
    /// Returns whether a client reaches this member, and gets a linearizable read from it.
    pub fn serves_clients(&self, member: &SimMember) -> bool {
        self.is_routed_to(member) && self.etcd.as_ref().is_some_and(|etcd| etcd.ready(member, &self.members))
    }

    /// Only Kubernetes has a Service between clients and members.
    fn is_routed_to(&self, member: &SimMember) -> bool {
        self.platform() != PlatformKind::Kubernetes || member.pod.is_endpoint()
    }

    /// Returns the indices of the members that serve clients. It finds the leader only once.
    pub fn serving_members(&self) -> Vec<usize> {
        let Some(etcd) = &self.etcd else {
            return Vec::new();
        };
        let Some(leader) = etcd.serving(&self.members) else {
            return Vec::new();
        };

        let serves = |member: &SimMember| self.is_routed_to(member) && etcd.follows(member, leader);
        (0..self.members.len()).filter(|index| serves(&self.members[*index])).collect()
    }

    pub fn can_serve_a_client(&self) -> bool {
        !self.serving_members().is_empty()
    }

    /// Accounts for the `elapsed` milliseconds that have just passed.
    pub fn record_availability(&mut self, elapsed: i64) {
        let mut is_served = false;
        for index in self.serving_members() {
            self.members[index].pod.served_at = self.now;
            is_served = true;
        }

        if is_served {
            self.availability = Availability { served_at: self.now, avoidable_outage: 0 };
        } else if !self.is_outage_avoidable() {
            self.availability.avoidable_outage = 0;
        } else if !self.environment.is_adding_node(self.template, self.now) {
            self.availability.avoidable_outage += elapsed;
        }
    }

    /// Returns whether the spec's options and Pod template work.
    pub fn can_spec_run(&self) -> bool {
        self.environment.can_run_options(&self.desired.options)
            && self.environment.can_run_template(self.template)
            && !self.in_place.desired().is_harmful()
    }

    /// Returns whether the operator is free to act, and a quorum would serve with the spec's configuration.
    fn is_outage_avoidable(&self) -> bool {
        let Some(etcd) = &self.etcd else {
            return false;
        };
        let has_record = self.formed.is_some() && self.record.cluster_id == self.formed;
        let has_certificates =
            Side::ALL.into_iter().all(|side| self.certificates.get(side).problem.is_none());
        let can_operator_act = !self.faulty && !self.desired.paused && !self.is_cut_off();
        if !has_record || !has_certificates || !can_operator_act || !self.can_spec_run() {
            return false;
        }

        let fit = members(self).filter(|member| etcd.voter(member.uid) && self.would_serve_with_spec(member));
        fit.count() >= quorum(etcd.voters())
    }

    /// Returns whether a member has its data, and no fault that a configuration cannot repair.
    fn would_serve_with_spec(&self, member: &SimMember) -> bool {
        let has_machine = !self.is_unscheduled(member)
            && self.machines.for_member(member).is_none_or(|machine| machine.silence.is_none());
        let has_own_fault =
            member.blocked || member.group != 0 || member.pod.sidecar || self.fault_of(member.uid).is_some();
        let can_run_version = self.environment.version_defect(member.uid, self.desired.version).is_none()
            && member.form.written_by() <= Some(self.desired.version.minor());

        !member.lost() && has_machine && !has_own_fault && can_run_version
    }
}

pub fn check_deadline(model: &Model) -> Result<(), Violation> {
    require(model.availability.avoidable_outage <= DEADLINE, SERVED_IN_TIME, || {
        format!("no client was served for {} s", (model.now - model.availability.served_at) / 1000)
    })
}

/// Checks the status of an observation that began at `from`.
pub fn check_status(model: &Model, from: i64, status: &ClusterStatus) -> Result<(), Violation> {
    let could_serve = model.availability.served_at >= from || model.can_serve_a_client();
    require(could_serve || !status.holds(ConditionType::Available), AVAILABLE, || {
        format!("{:?}", status.get(ConditionType::Available).unwrap())
    })
}
