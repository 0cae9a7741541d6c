//! Models nodes and hosts in three zones. A machine can lose power, or only its contact with the control plane.
//! The platform then repeats its last report, and notices the silence at once on hosts and later on Kubernetes.
//! Every volume is local to its machine.

use std::collections::BTreeMap;

use quorate_plan::{
    Blocker, Contents, Data, Member, Process,
    hosts::{self, Host},
};

use crate::model::{Model, SimMember, at};

/// How long Kubernetes takes to mark an unreachable node as not ready, in ms.
const GRACE: i64 = 20_000;
const ZONES: [&str; 3] = ["a", "b", "c"];

/// The machines of a seed. Most seeds have none, like local mode.
#[derive(Default)]
pub struct Machines {
    pub all: Vec<Machine>,
    /// Whether the machines are Kubernetes nodes rather than hosts.
    pub nodes: bool,
    /// Whether a required anti-affinity rule allows only one member on each node.
    pub exclusive: bool,
    /// The last report of each member on an unreachable machine, by its UID.
    stale: BTreeMap<u32, (Process, Data)>,
}

pub struct Machine {
    pub name: String,
    zone: &'static str,
    pub silence: Option<Silence>,
    /// Whether the administrator has declared the machine lost.
    pub declared_lost: bool,
    /// Whether the administrator is draining the node or removing the host.
    pub drained: bool,
}

#[derive(Clone, Copy)]
pub struct Silence {
    pub since: i64,
    /// `None` if the machine never returns.
    pub until: Option<i64>,
    /// Whether the machine is off. Otherwise, its members still run and can be reached.
    pub off: bool,
}

impl Machines {
    pub fn add(&mut self) {
        let number = self.all.len();
        self.all.push(Machine {
            name: format!("m{number}"),
            zone: ZONES[number % 3],
            silence: None,
            declared_lost: false,
            drained: false,
        });
    }

    pub fn for_member(&self, member: &SimMember) -> Option<&Machine> {
        self.all.iter().find(|machine| machine.name == member.node)
    }

    pub fn is_off(&self, member: &SimMember) -> bool {
        self.for_member(member)
            .and_then(|machine| machine.silence)
            .is_some_and(|silence| silence.off)
    }

    /// Returns whether a member's machine is unreachable, and its last report says that the member is down.
    pub fn hides_start(&self, member: &SimMember) -> bool {
        let is_unresponsive = self.for_member(member).is_some_and(|machine| machine.silence.is_some());
        is_unresponsive && matches!(self.stale.get(&member.uid), Some((Process::Exited { .. }, _)))
    }

    /// Returns whether the platform has noticed that a machine is unreachable.
    pub fn noticed(&self, machine: &Machine, now: i64) -> bool {
        machine
            .silence
            .is_some_and(|silence| !self.nodes || now - silence.since >= GRACE)
    }
}

impl Model {
    /// Returns the machines as the platform reports them.
    pub fn hosts(&self) -> Vec<Host> {
        let Machines { all, nodes, .. } = &self.machines;
        let command = |name: &str| {
            if *nodes {
                quorate_plan::hosts::out_of_service(name)
            } else {
                format!("quorate host forget {name}")
            }
        };
        let host = |machine: &Machine| {
            let Machine { name, zone, declared_lost: abandoned, .. } = machine;
            let occupied = self.members.iter().any(|member| member.node == *name);
            let problem = self
                .machines
                .noticed(machine, self.now)
                .then(|| format!("{name} is unreachable; run `{}`", command(name)));
            let host = Host {
                name: name.clone(),
                zone: (*zone).into(),
                occupied,
                leaving: *abandoned || machine.drained,
                problem,
            };
            (if *nodes {
                occupied && !abandoned
            } else {
                occupied || !abandoned
            })
            .then_some(host)
        };
        all.iter().filter_map(host).collect()
    }

    /// Chooses the machine of a new member, or none. The scheduler may choose a node that is not known to be dead yet.
    pub fn schedule(&mut self) -> String {
        if self.machines.all.is_empty() {
            return format!("node{}", self.rng.below(4));
        }
        if !self.machines.nodes {
            let hosts = hosts::vacating(&self.hosts(), self.predecessor_node.as_deref().unwrap_or_default());
            return hosts::choose(&hosts).map(|host| host.name.clone()).unwrap_or_default();
        }
        let load =
            |machine: &&Machine| self.members.iter().filter(|member| member.node == machine.name).count();
        let usable =
            |machine: &&Machine| self.takes_pods(machine) && (!self.machines.exclusive || load(machine) == 0);
        self.machines
            .all
            .iter()
            .filter(usable)
            .min_by_key(load)
            .map(|machine| machine.name.clone())
            .unwrap_or_default()
    }

    pub fn takes_pods(&self, machine: &Machine) -> bool {
        !machine.declared_lost && !machine.drained && !self.machines.noticed(machine, self.now)
    }

    /// Returns whether a member's Pod has no node, because none takes it.
    pub fn is_unscheduled(&self, member: &SimMember) -> bool {
        self.machines.nodes && member.node.is_empty()
    }

    /// Assigns the Pods that wait for a node to the nodes that have become free.
    pub fn reschedule(&mut self) {
        for index in 0..self.members.len() {
            if self.is_unscheduled(&self.members[index]) {
                self.members[index].node = self.schedule();
            }
        }
    }

    /// Returns the predecessor of an unscheduled member, if its removal would let that member run.
    pub fn occupant(&self, member: &SimMember) -> Option<&SimMember> {
        let predecessor = self
            .members
            .iter()
            .find(|other| Some(&other.node) == member.predecessor_node.as_ref())?;
        let waits_for_node = self.is_unscheduled(member) && self.missing_class != Some(member.storage);
        (waits_for_node && self.machines.exclusive && self.takes_pods(self.machines.for_member(predecessor)?))
            .then_some(predecessor)
    }

    /// Changes a member's true state to what the platform knows of it.
    pub fn through_machine(&self, sim_member: &SimMember, mut member: Member) -> Member {
        let machine = self.machines.for_member(sim_member);
        let silence = machine.and_then(|machine| machine.silence);
        // On Kubernetes, the guard responds as long as the network reaches it.
        let responds = silence.is_none_or(|silence| self.machines.nodes && !silence.off);
        member.supervisor_responded = self.supervised && responds && !self.is_cut_off();
        member.blocker = self
            .occupant(sim_member)
            .map(|occupant| Blocker::RoomTakenBy(occupant.name.clone()));
        if machine.is_some_and(|machine| machine.drained && !self.machines.nodes) {
            member.misplaced = Some("its host is being removed".into());
        }
        let Some(machine) = machine.filter(|_| !responds) else {
            return member;
        };
        let blocked = |reason: &str| Process::Blocked { reason: reason.into(), at: at(sim_member.created) };
        let nothing = (blocked("it is being created"), Data::known(false, false));
        (member.process, member.data) = self.machines.stale.get(&sim_member.uid).cloned().unwrap_or(nothing);
        if machine.declared_lost && self.machines.nodes {
            let reason = "its volume is on a node that no longer exists";
            (member.process, member.blocker, member.data.contents) =
                (blocked(reason), Some(Blocker::Volume), Contents::Absent);
            member.misplaced = (!member.data.started).then(|| reason.into());
        } else if machine.declared_lost {
            (member.replace_requested, member.misplaced) = (true, Some("its host is being removed".into()));
        }
        member
    }

    /// Makes a machine, or all machines of its zone, become unreachable.
    pub fn silence_machines(&mut self) {
        let zone = self.rng.per_mille(250);
        let (off, forever) = (self.rng.per_mille(700), self.rng.per_mille(500));
        let until = (!off || !forever).then(|| self.now + self.rng.between(2_000, 90_000));
        // Half of the failures hit the newest member, which may not have started yet.
        let newest = self
            .members
            .last()
            .filter(|_| self.rng.per_mille(500))
            .map(|member| member.node.clone());
        let newest = self
            .machines
            .all
            .iter()
            .position(|machine| Some(&machine.name) == newest.as_ref());
        let chosen = newest.unwrap_or_else(|| self.rng.below(self.machines.all.len()));
        for index in 0..self.machines.all.len() {
            let hit =
                index == chosen || (zone && self.machines.all[index].zone == self.machines.all[chosen].zone);
            if hit && self.machines.all[index].silence.is_none() {
                self.silence_machine(index, Silence { since: self.now, until, off });
            }
        }
        self.coverage.hit(if zone {
            "fault: zone unreachable"
        } else {
            "fault: machine unreachable"
        });
    }

    pub fn silence_machine(&mut self, index: usize, silence: Silence) {
        let name = self.machines.all[index].name.clone();
        for index in 0..self.members.len() {
            if self.members[index].node != name {
                continue;
            }
            let Member { process, data, .. } = self.observe_member(&self.members[index], None);
            let member = &mut self.members[index];
            self.machines.stale.insert(member.uid, (process, data));
            if silence.off && member.running() {
                member.exit(self.now, "");
            }
            if silence.off && !member.started {
                self.coverage.hit("fault: machine lost before the first start");
            }
        }
        self.machines.all[index].silence = Some(silence);
        let (state, until) =
            (if silence.off { "off" } else { "unreachable" }, silence.until.map(|until| until - self.now));
        self.trace_event(|| format!("fault: {name} is {state} for {until:?} ms"));
    }

    /// Brings back the machines whose time is up.
    pub fn return_machines(&mut self) {
        for machine in &mut self.machines.all {
            machine
                .silence
                .take_if(|silence| silence.until.is_some_and(|until| until <= self.now));
        }
    }
}
