//! Models faults that last until an administrator removes them, and the observations and trials that they make fail.

use quorate_plan::{
    Change, Contents, EtcdOptions, Member, MemberName, PlatformKind, Process, Review, RuleDecision, Step,
    Trial, TrialError, Trials, World, apply_rules, review,
};

use crate::{
    environment::VersionDefect,
    model::{Model, SimMember, at},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    PermissionDenied,
    /// Also crashes etcd, with the message of a damaged database.
    IoError,
    FullDisk,
    ReadOnlyDisk,
    MissingSecret,
    Admission,
    MachineDown,
    /// The PVCs of the existing members are deleted as soon as their processes stop.
    TerminatingPvc,
    /// The data of new members gets damaged.
    BadNewDisks,
    /// New members cannot reach their peers.
    BlockedPeers,
}

/// A deliberate flaw of the platform or the reconciler, which the sweep must detect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    UnreadableIsAbsent,
    BlindTrials,
    UntriedIsPassed,
    ForgetsAttempts,
    NoGate,
}

#[derive(Clone, Copy)]
pub struct Lasting {
    pub fault: Fault,
    /// The UID of the only affected member, or `None` if all are affected.
    pub only: Option<u32>,
    /// The UID of the first member that is created during the fault.
    pub first_new: u32,
    pub flaw: Option<Flaw>,
}

impl Fault {
    /// Returns the error with which the fault keeps etcd from starting. A trial finds the same error.
    pub fn start_error(self) -> Option<&'static str> {
        match self {
            Self::PermissionDenied => Some("permission denied"),
            Self::IoError => Some("input/output error"),
            Self::FullDisk => Some("no space left on device"),
            Self::ReadOnlyDisk => Some("read-only file system"),
            Self::MissingSecret => Some("Secret not found"),
            Self::Admission => Some("admission webhook denied the request"),
            Self::MachineDown | Self::TerminatingPvc | Self::BadNewDisks | Self::BlockedPeers => None,
        }
    }

    pub fn spares_existing_members(self) -> bool {
        matches!(self, Self::BadNewDisks | Self::BlockedPeers)
    }
}

impl Model {
    /// Returns the lasting fault that affects the member with this UID.
    pub fn fault_of(&self, uid: u32) -> Option<Fault> {
        let Lasting { fault, only, first_new, .. } = self.lasting?;
        let is_spared = if uid < first_new {
            fault.spares_existing_members()
        } else {
            fault == Fault::TerminatingPvc
        };
        (!is_spared && only.is_none_or(|only| only == uid)).then_some(fault)
    }

    pub fn start_error(&self, member: &SimMember) -> Option<&'static str> {
        if self.environment.version_defect(member.uid, member.version) == Some(VersionDefect::Missing) {
            return Some("its etcd version is not available");
        }

        self.fault_of(member.uid)?.start_error()
    }

    pub fn has_flaw(&self, flaw: Flaw) -> bool {
        self.lasting.is_some_and(|lasting| lasting.flaw == Some(flaw))
    }

    /// Applies the fault to the true state.
    pub fn apply_lasting_fault(&mut self) {
        for index in 0..self.members.len() {
            let fault = self.fault_of(self.members[index].uid);
            let member = &mut self.members[index];
            match fault {
                Some(Fault::IoError) if member.running() => member.exit(self.now, "panic: invalid database"),
                Some(Fault::TerminatingPvc) if !member.running() => {
                    member.has_data = false;
                    member.forget();
                }
                Some(Fault::BadNewDisks) if member.running() => {
                    (member.has_data, member.corrupt) = (true, true)
                }
                Some(Fault::BlockedPeers) => {
                    member.group = 1 + index as u8;
                    // The platforms do not count a first start that they have seen fail before it wrote data.
                    member.started &= member.running() || member.has_data;
                }
                _ => {}
            }
        }
    }

    /// Changes the observation of a member to what the platform can find out during the fault.
    pub fn through_fault(&self, truth: &SimMember, mut member: Member) -> Member {
        let error = self.start_error(truth);
        if let (Some(error), Process::Blocked { reason, .. }) = (error, &mut member.process) {
            *reason = error.into();
        }
        member.data.contents = match self.fault_of(truth.uid) {
            Some(Fault::PermissionDenied | Fault::IoError) if self.has_flaw(Flaw::UnreadableIsAbsent) => {
                Contents::Absent
            }
            Some(Fault::PermissionDenied | Fault::IoError) => Contents::Unreadable(error.unwrap().into()),
            Some(Fault::TerminatingPvc) if truth.running() => Contents::Terminating,
            _ => member.data.contents,
        };
        member
    }

    /// Calls the planner, and runs the trials that it asks for, as the reconciler does.
    pub fn decide(&self, world: &mut World) -> RuleDecision {
        if self.has_flaw(Flaw::UntriedIsPassed) {
            world.trials = Trials::waived();
        }
        loop {
            match review(world, at(self.now)) {
                Review::Record(record) => {
                    world.configurations = record;
                    continue;
                }
                Review::Try(step) => {
                    world.trials.finished.push(self.run_trial(&step).unwrap());
                    continue;
                }
                Review::Done => {}
            }

            let ruling = apply_rules(world, at(self.now));
            let trials: Vec<_> =
                ruling.decision.steps().iter().filter_map(|step| self.run_trial(step)).collect();
            if trials.is_empty() {
                return ruling;
            }
            world.trials.finished.extend(trials);
        }
    }

    fn run_trial(&self, step: &Step) -> Option<Trial> {
        let Step::Try { name, change } = step.clone() else {
            return None;
        };
        let uid = match *change {
            Change::Restart(_) => self.members[self.index(&name)?].uid,
            Change::Replace(_) => self.next_uid,
        };
        let error = self
            .fault_of(uid)
            .and_then(Fault::start_error)
            .filter(|_| !self.has_flaw(Flaw::BlindTrials));

        let (Change::Restart(config) | Change::Replace(config)) = &*change;
        let result = match error {
            Some(error) => Err(TrialError::Rejected(error.into())),
            None if self.skips_trial(&name, &config.options) => Err(TrialError::Skipped),
            None => self.try_options(&config.options),
        };

        Some(Trial { member: name, change: *change, result })
    }

    /// Returns whether no second etcd can start beside a member. On Kubernetes, it needs a Pod that serves.
    fn skips_trial(&self, name: &MemberName, options: &EtcdOptions) -> bool {
        let Some(member) = self.index(name).map(|index| &self.members[index]) else {
            return false;
        };

        let serves = self.etcd.as_ref().is_some_and(|etcd| etcd.ready(member, &self.members));
        let lacks_pod = self.platform() == PlatformKind::Kubernetes && !serves && member.options != *options;
        lacks_pod || self.environment.skips_trials
    }

    /// Runs etcd with these options on empty data.
    fn try_options(&self, options: &EtcdOptions) -> Result<(), TrialError> {
        if self.configurations.trials_run_etcd && !self.environment.can_run_options(options) {
            return Err(TrialError::Rejected("flag provided but not defined".into()));
        }
        Ok(())
    }
}
