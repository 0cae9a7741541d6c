//! Models a platform such as Kubernetes that restarts members on its own. A Pod takes time to start, or never
//! starts with a bad template, and clients are routed to a member only while its whole Pod is ready.

use quorate_plan::{Drift, DriftCause, Member, PlatformKind, World, lockout, status};

use crate::{
    etcd::Etcd,
    model::{Model, SimMember, State, at},
};

/// How long a Pod is unready before the platform reports it as closed, in ms.
const READY_GRACE_PERIOD: i64 = 10_000;

/// The Pod that a member's process runs in.
#[derive(Clone, Copy, Default)]
pub struct Pod {
    /// The generation of the `podTemplate` that the Pod was created from.
    pub template: u64,
    /// When the Pod was created or, if it had to wait for a node, scheduled.
    pub stage_began: i64,
    pub ready_at: i64,
    /// Whether the Pod waits for a node of the pool that its template selects.
    pub is_pending: bool,
    /// Since when clients are routed to the Pod.
    opened: Option<i64>,
    /// When the Pod was last an endpoint of the Service.
    pub served_at: i64,
    /// Whether a sidecar container is not ready, because of a fault of this Pod.
    pub sidecar: bool,
    /// Since when a sidecar container fails because of the template.
    pub crash_loops_since: Option<i64>,
}

/// Returns whether Pods of this template never become ready.
pub fn is_bad(template: u64) -> bool {
    template % 3 == 2
}

impl Pod {
    /// Returns whether no process can ever start in the Pod.
    pub fn never_ready(&self) -> bool {
        is_bad(self.template)
    }

    pub fn has_open_gate(&self) -> bool {
        self.opened.is_some()
    }

    pub fn has_failing_sidecar(&self) -> bool {
        self.sidecar || self.crash_loops_since.is_some()
    }

    /// Returns whether the Service routes clients to the Pod while its etcd is ready.
    pub fn is_endpoint(&self) -> bool {
        self.has_open_gate() && !self.has_failing_sidecar()
    }

    /// Returns when clients were last routed back to the Pod, or `now` while it is closed to them.
    pub fn returned(&self, now: i64) -> Option<i64> {
        self.opened.map(|opened| if self.has_failing_sidecar() { now } else { opened })
    }

    fn ready(&self, now: i64) -> bool {
        now >= self.ready_at && !self.is_pending && !self.never_ready()
    }
}

impl Model {
    /// Creates a Pod. `fresh` is whether it also needs a new volume.
    pub fn create_pod(&mut self, template: u64, fresh: bool) -> Pod {
        let slow = fresh && self.slow_nodes;
        let (low, high) = if slow { (22_000, 30_000) } else { (100, 1500) };
        let ready_at = self.now + self.rng.between(low, high);
        let is_pending = self.environment.lacks_nodes(template);
        Pod { template, stage_began: self.now, ready_at, is_pending, ..Pod::default() }
    }

    /// Returns since when a member's Pod has been unable to start its process, or `None` if it can.
    pub fn unready(&self, member: &SimMember) -> Option<i64> {
        let is_placed = self.missing_class != Some(member.storage) && !self.is_unscheduled(member);
        let is_ready = is_placed && member.pod.ready(self.now) && self.start_error(member).is_none();
        (self.supervised && !member.running() && !is_ready).then_some(member.pod.stage_began)
    }

    /// Adds the readiness of a member's Pod, which on Kubernetes covers etcd, the sidecars and the readiness gate.
    pub fn through_kubelet(&self, truth: &SimMember, mut member: Member) -> Member {
        if self.platform() != PlatformKind::Kubernetes {
            return member;
        }

        let pod = &truth.pod;
        member.awaits_service = !pod.has_open_gate();
        if self.serves_clients(truth) {
            return member;
        }

        let unready_since = pod.served_at.max(pod.stage_began);
        let with_open_gate = pod.opened.map(|opened| opened.max(unready_since));
        let closed_at = with_open_gate.into_iter().chain(pod.crash_loops_since).min();
        let is_closed = closed_at.is_some_and(|since| self.now - since >= READY_GRACE_PERIOD);

        member.unready_since = Some(at(unready_since));
        member.closed = is_closed.then(|| "its Pod is not ready".into());
        member.awaits_probe = is_closed && !pod.has_failing_sidecar();
        member.returned = member.returned.max(pod.opened.map(|_| at(self.now)));
        member
    }

    /// Blocks the operator from the Pods with a NetworkPolicy, so that it sees only what the API server
    /// reports.
    pub fn cut_off(&mut self) {
        self.cut_off_until = self.now + self.rng.between(5_000, 60_000);
        self.coverage.hit("fault: operator cut off from members");
        self.trace_event(|| "fault: the operator cannot reach the members".into());
    }

    pub fn is_cut_off(&self) -> bool {
        self.supervised && self.now < self.cut_off_until
    }

    /// Returns how a member's Pod differs from the current spec.
    pub fn drift(&self, member: &SimMember) -> Option<Drift> {
        let cause = || DriftCause::Pod(format!("{:?}", member.pod.template));
        (self.supervised && member.pod.template != self.template).then(|| Drift::new(cause(), "podTemplate"))
    }

    /// Returns whether the operator is waiting for a reserved member, a Pod or the record.
    pub fn waits_for_pods(&self, etcd: &Etcd) -> bool {
        let waits = |member: &SimMember| member.is_closed() || etcd.entry(member.uid).is_none();
        self.supervised && (self.record.cluster_id.is_none() || self.members.iter().any(waits))
    }

    /// Restarts the members that exited. Only the first start needs a step from the operator.
    pub fn supervise(&mut self) {
        for index in 0..self.members.len() {
            let member = &self.members[index];
            let rested = match member.process {
                State::Exited { at, failures, .. } => {
                    self.now - at >= self.policy.restart_after(failures).as_millis() as i64
                }
                State::Blocked { at } => self.now - at >= 5000,
                State::NotStarted | State::Running { .. } => false,
            };
            if self.supervised && rested && self.unready(member).is_none() {
                // The next observation shows the result.
                let _ = self.begin(index);
            }
        }
    }

    /// Routes clients to the voters that are not drained, as the reconciler does after each pass.
    pub fn serve(&mut self, world: &World) {
        let is_withheld = lockout::withholds_clients(world);
        if let Some(access) = &mut self.access {
            access.has_admitted_clients |= world.record.cluster_id.is_some() && !is_withheld;
        }

        let known = self.supervised && world.record.cluster_id.is_some();
        let Some(open) = status::in_service(world).filter(|_| known) else {
            return;
        };
        for member in &mut self.members {
            let since = member.pod.opened.unwrap_or(self.now);
            let may_open = !is_withheld || member.pod.opened.is_some();
            member.pod.opened = (may_open && open.contains(&member.name)).then_some(since);
        }
    }

    /// Edits the `podTemplate`. Every third template is broken.
    pub fn edit_template(&mut self) {
        self.template += 1;
        self.coverage.hit(if is_bad(self.template) {
            "spec: bad podTemplate"
        } else {
            "spec: podTemplate"
        });
        let template = self.template;
        self.trace_event(|| format!("edit: podTemplate {template}"));
    }

    pub fn break_sidecar(&mut self, index: usize) {
        self.members[index].pod.sidecar ^= true;
        self.coverage.hit("fault: clients are not sent to a member");
        let name = self.members[index].name.clone();
        self.trace_event(|| format!("fault: a sidecar of {name} fails or recovers"));
    }

    /// Deletes the cluster ID from the record, after the cluster has served clients.
    pub fn damage_record(&mut self) {
        let had_clients = |member: &SimMember| member.admission.is_none() || member.pod.opened.is_some();
        if self.formed.is_some() && self.members.iter().all(had_clients) {
            self.record.cluster_id = None;
            self.coverage.hit("fault: record spoilt");
            self.trace_event(|| "fault: the ID of the cluster is lost".into());
        }
    }

    /// Fixes what the platform cannot fix, as an administrator would. A broken sidecar stays while there are
    /// surplus intact voters. Members that lost their data do not count, because they are removed first.
    pub fn fix_pods(&mut self) {
        if is_bad(self.template) {
            self.edit_template();
        }
        self.record.cluster_id = self.formed;
        let intact = |member: &&SimMember| {
            !member.lost() && self.etcd.as_ref().is_some_and(|etcd| etcd.voter(member.uid))
        };
        let surplus = self.members.iter().filter(intact).count() > self.desired.size.get();
        self.members.iter_mut().for_each(|member| member.pod.sidecar &= surplus);
    }
}
