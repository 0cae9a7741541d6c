//! Models changes outside the spec that decide whether a configuration can run, and that last. They affect the
//! known-good configuration like any other.

use std::collections::BTreeMap;

use quorate_plan::{Blocker, EtcdOptions, EtcdVersion, Member, Process};

use crate::{
    model::{Model, SimMember, State, at, is_bad},
    pods,
};

/// How long a member runs with [`VersionDefect::NeverReady`], in ms. etcd compares versions more often than that.
const BRIEF_RUN: i64 = 6_000;
/// How long a Pod takes to start once it has a node, in ms.
const POD_START: i64 = 1_000;

/// How long Karpenter keeps an empty node, in ms.
const EMPTY_NODE_LIFETIME: i64 = 15_000;

/// What is wrong with the Pods of one template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PodDefect {
    /// No node accepts a new Pod. Running Pods stay until they are evicted.
    NoNodes,
    /// Every member needs a new node, which arrives this many milliseconds after its Pod first asked for it. An
    /// autoscaler does not cancel a node whose Pod is gone, but removes it once it has been empty for a moment.
    SlowNodes(i64),
    /// A sidecar fails this many milliseconds after the Pod has started. etcd stays healthy.
    Sidecar(i64),
}

/// What keeps one member from serving with one etcd version. No trial finds it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VersionDefect {
    /// The image or the binary is unavailable.
    Missing,
    /// etcd reports its version to its peers, and exits before it responds to the operator.
    NeverReady,
}

#[derive(Default)]
pub struct Environment {
    /// The defects by generation of the Pod template.
    pub pods: BTreeMap<u64, PodDefect>,
    /// When the node of each member arrives, by generation of the Pod template and by UID.
    arrivals: BTreeMap<(u64, u32), i64>,
    /// The generation and the arrival of each node whose member was discarded. The next member takes it.
    spare_nodes: Vec<(u64, i64)>,
    /// Valid options with which etcd exits, for example because a file that they name is gone.
    pub broken_options: Vec<EtcdOptions>,
    /// The UID of a member, and the version with which it cannot serve.
    pub version: Option<(u32, EtcdVersion, VersionDefect)>,
    /// Whether the members are too close to their memory limit to run etcd for a trial.
    pub skips_trials: bool,
}

impl Environment {
    pub fn can_run_options(&self, options: &EtcdOptions) -> bool {
        !is_bad(options) && !self.broken_options.contains(options)
    }

    /// Returns whether a new Pod of this template ends up serving clients.
    pub fn can_run_template(&self, template: u64) -> bool {
        !pods::is_bad(template) && matches!(self.pods.get(&template), None | Some(PodDefect::SlowNodes(_)))
    }

    /// Returns whether a new Pod of this template has to look for a node.
    pub fn lacks_nodes(&self, template: u64) -> bool {
        matches!(self.pods.get(&template), Some(PodDefect::NoNodes | PodDefect::SlowNodes(_)))
    }

    /// Returns whether there is a node for a member's Pod, and asks the autoscaler for one otherwise.
    pub fn find_node(&mut self, template: u64, uid: u32, now: i64) -> bool {
        match self.pods.get(&template) {
            Some(PodDefect::NoNodes) => false,
            Some(PodDefect::SlowNodes(delay)) => {
                now >= *self.arrivals.entry((template, uid)).or_insert_with(|| {
                    let spare = self.spare_nodes.extract_if(.., |(pool, _)| *pool == template).next();
                    spare.map_or(now + delay, |(_, arrival)| arrival)
                })
            }
            Some(PodDefect::Sidecar(_)) | None => true,
        }
    }

    pub fn release_nodes(&mut self, uid: u32) {
        let released = self.arrivals.extract_if(.., |(_, holder), _| *holder == uid);
        self.spare_nodes
            .extend(released.map(|((template, _), arrival)| (template, arrival)));
    }

    /// Returns whether the autoscaler is adding a node for a Pod of this template.
    pub fn is_adding_node(&self, template: u64, now: i64) -> bool {
        self.arrivals
            .iter()
            .any(|((pool, _), arrival)| *pool == template && now < *arrival)
    }

    pub fn version_defect(&self, uid: u32, version: EtcdVersion) -> Option<VersionDefect> {
        let (affected, broken, defect) = self.version?;
        (affected == uid && broken == version).then_some(defect)
    }

    pub fn is_never_ready(&self, member: &SimMember) -> bool {
        self.version_defect(member.uid, member.version) == Some(VersionDefect::NeverReady)
    }
}

impl Model {
    /// Applies the environment to the true state.
    pub fn apply_environment(&mut self) {
        let now = self.now;
        self.environment.arrivals.retain(|&(template, uid), arrival| {
            let has_pod = self
                .members
                .iter()
                .any(|member| member.uid == uid && member.pod.template == template);
            has_pod || now < *arrival + EMPTY_NODE_LIFETIME
        });

        for member in &mut self.members {
            let pod = &mut member.pod;
            if pod.is_pending && self.environment.find_node(pod.template, member.uid, now) {
                pod.is_pending = false;
                pod.stage_began = now;
                pod.ready_at = now + POD_START;
            }

            let sidecar_fails = match self.environment.pods.get(&pod.template) {
                Some(PodDefect::Sidecar(after)) => !pod.is_pending && now >= pod.ready_at + after,
                _ => false,
            };
            pod.crash_loops_since = sidecar_fails.then(|| pod.crash_loops_since.unwrap_or(now));

            let has_run_briefly =
                matches!(member.process, State::Running { since } if now - since >= BRIEF_RUN);
            if has_run_briefly && self.environment.is_never_ready(member) {
                member.exit(now, "signal: killed");
            }
        }
    }

    /// Adds what the platform reports about a Pod that waits for a node.
    pub fn through_environment(&self, truth: &SimMember, mut member: Member) -> Member {
        if truth.pod.is_pending {
            member.process = unschedulable(truth.pod.stage_began);
            member.blocker = Some(Blocker::Unschedulable);
            member.supervisor_responded = false;
            member.node.clear();
        }
        member
    }

    pub fn set_pod_defect(&mut self, template: u64, defect: Option<PodDefect>) {
        self.environment.arrivals.retain(|(pool, _), _| *pool != template);
        self.environment.spare_nodes.retain(|(pool, _)| *pool != template);
        match defect {
            Some(defect) => self.environment.pods.insert(template, defect),
            None => self.environment.pods.remove(&template),
        };
        self.trace_event(|| format!("fault: podTemplate {template} has the defect {defect:?}"));
    }

    /// Makes etcd exit with these options from its next start on.
    pub fn break_options(&mut self, options: EtcdOptions) {
        self.trace_event(|| format!("fault: etcd exits with snapshotCount {:?}", options.snapshot_count));
        self.environment.broken_options.push(options);
    }

    /// Ends a member's process. Its next Pod has the same template, and needs a node again.
    pub fn evict(&mut self, index: usize) {
        let pod = self.create_pod(self.members[index].pod.template, false);
        let member = &mut self.members[index];
        if member.running() {
            member.stop_process(self.now, 0, "");
        }
        member.pod = pod;

        let name = member.name.clone();
        self.trace_event(|| format!("fault: {name} is evicted"));
    }

    /// Removes the nodes that a template selects, with the Pods that run on them.
    pub fn remove_pool(&mut self, template: u64) {
        self.set_pod_defect(template, Some(PodDefect::NoNodes));
        for index in 0..self.members.len() {
            let pod = self.members[index].pod;
            if pod.template == template && !pod.is_pending {
                self.evict(index);
            }
        }
    }
}

/// Returns the process of a Pod that waits for a node.
pub fn unschedulable(since: i64) -> Process {
    Process::Blocked { reason: "its Pod cannot be scheduled".into(), at: at(since) }
}
