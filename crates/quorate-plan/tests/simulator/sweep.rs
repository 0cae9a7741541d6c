//! Crosses every operation with every lasting fault, on one member and on all, on each platform. The invariants of all
//! other seeds apply too.

use quorate_plan::{
    ClusterSize, Decision, PlatformKind, Sides,
    certificates::Source,
    decide, may_take_down, retries,
    status::{self, ConditionType},
};
use quorate_test_tag::tag;

use crate::{
    in_place::Setting,
    invariants::{self, Violation, require},
    lasting::{Fault, Flaw, Lasting},
    machines::Silence,
    model::{Model, SimMember, at, good_options},
    restore, seeds,
    waits::stall,
};

const KEEPS_VOTERS: &str = "no voter stays down because of Quorate or its advice";
const KEEPS_COPIES: &str = "no intact copy is deleted without a successor";
const KEEPS_QUORUM: &str = "no command ends the quorum";
const BOUNDED: &str = "the number of volumes is bounded";
const NAMED: &str = "the status names the fault";
const HEALS: &str = "the cluster becomes whole when the fault is removed";

/// How long the fault lasts before the administrator reads the status, in ms.
const DURATION: i64 = 240_000;
/// How long an attempt at a repair takes to fail, in ms.
const ATTEMPT: i64 = 60_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Create,
    ScaleOut,
    ScaleIn,
    RollingUpdate,
    UpdateInPlace,
    /// A scale-out while etcd has marked a follower as inactive.
    Reconnection,
    CertificateChange,
    Move,
    Restore,
    /// Every member is replaced on its own machine, so it has to be removed first.
    Adoption,
    /// A command wipes one member, if the quorum check allows it.
    Uninstall,
}

#[derive(Debug, Clone, Copy)]
struct Cell {
    platform: PlatformKind,
    operation: Operation,
    fault: Fault,
    on_all: bool,
}

fn cells() -> Vec<Cell> {
    use {Fault::*, Operation::*, PlatformKind::*};
    let mut cells = Vec::new();
    for platform in [Hosts, Kubernetes, Local] {
        for operation in [
            Create,
            ScaleOut,
            ScaleIn,
            RollingUpdate,
            CertificateChange,
            Move,
            Restore,
            Adoption,
            Uninstall,
            UpdateInPlace,
            Reconnection,
        ] {
            for fault in [
                PermissionDenied,
                IoError,
                FullDisk,
                ReadOnlyDisk,
                MissingSecret,
                Admission,
                MachineDown,
                TerminatingPvc,
                BadNewDisks,
                BlockedPeers,
            ] {
                cells.extend([false, true].map(|on_all| Cell { platform, operation, fault, on_all }));
            }
        }
    }
    cells.retain(|cell| match cell.fault {
        _ if cell.operation == UpdateInPlace => cell.platform == Kubernetes,
        MachineDown => cell.platform != Local,
        TerminatingPvc => cell.platform == Kubernetes && cell.operation != Create,
        _ => true,
    });
    cells
}

impl Cell {
    fn run(self, model: &mut Model, flaw: Option<Flaw>) -> Result<(), Violation> {
        self.form(model)?;
        self.inject(model, flaw)?;
        match self.operation {
            Operation::Create => {}
            Operation::ScaleOut => model.desired.size = ClusterSize::new(5).unwrap(),
            Operation::ScaleIn => model.desired.size = ClusterSize::new(3).unwrap(),
            Operation::RollingUpdate => model.desired.options = good_options(0),
            Operation::UpdateInPlace => model.in_place.edit(Setting::Label(1)),
            Operation::Reconnection => {
                model.mark_follower_inactive();
                model.desired.size = ClusterSize::new(5).unwrap();
            }
            Operation::CertificateChange => model.desired.rotate = Some(at(model.now)),
            Operation::Move => model.members[model.rng.below(3)].replace_requested = true,
            Operation::Adoption => model.storage += 1,
            Operation::Uninstall => uninstall(model)?,
            Operation::Restore => {
                if restore::replaces_cluster(model)? {
                    return Ok(());
                }
            }
        }
        // No trial foresees these faults, so they cost the one voter that is removed to make room.
        let spent =
            usize::from(self.operation == Operation::Adoption && self.fault.spares_existing_members());
        let least = |count: usize| count.min(3).saturating_sub(spent);
        let (running, copies) = (least(voters(model, SimMember::running)), least(voters(model, is_intact)));
        let volumes = model.names.len();
        reconcile(model, DURATION)?;
        require(voters(model, is_intact) >= copies, KEEPS_COPIES, String::new)?;
        require(voters(model, SimMember::running) >= running, KEEPS_VOTERS, String::new)?;
        let created = model.names.len() - volumes;
        let at_once = if self.operation == Operation::Create { 3 } else { 1 };
        require(created <= at_once * (retries::MAX_ATTEMPTS as usize + 1), BOUNDED, || {
            format!("{created} volumes")
        })?;
        if model
            .attempts
            .as_ref()
            .is_some_and(|attempts| attempts.at > at(model.now - ATTEMPT))
        {
            let end = model.now + ATTEMPT;
            while model.now < end {
                self.check_status(model, true)?;
                pass(model)?;
            }
        }
        let advice = self.check_status(model, false)?;
        if let Some(index) = model.advised_replacement(&advice)
            && model.rng.per_mille(500)
        {
            model.members[index].replace_requested = true;
            reconcile(model, DURATION / 4)?;
            require(voters(model, SimMember::running) >= running, KEEPS_VOTERS, || advice)?;
        }
        heal(model)
    }

    fn form(self, model: &mut Model) -> Result<(), Violation> {
        (model.faulty, model.full, model.slow_nodes) = (false, false, false);
        model.policy.ca_lifetime *= 1000;
        model.policy.certificate_lifetime *= 1000;
        model.supervised = self.platform != PlatformKind::Local;
        model.desired.size =
            ClusterSize::new(if self.operation == Operation::ScaleIn { 5 } else { 3 }).unwrap();
        model.desired.replaces_misplaced = true;
        if self.operation == Operation::CertificateChange {
            model.desired.tls = Sides::each(|_| Source::Managed);
        }
        if model.supervised {
            model.machines.nodes = self.platform == PlatformKind::Kubernetes;
            model.machines.exclusive = model.machines.nodes;
            (0..if self.operation == Operation::Adoption { 3 } else { 6 }).for_each(|_| model.machines.add());
        }
        if self.operation != Operation::Create {
            assert_eq!(stall(model, None)?, None, "the cluster forms");
        }
        Ok(())
    }

    fn inject(self, model: &mut Model, flaw: Option<Flaw>) -> Result<(), Violation> {
        let (index, first_new) = (model.rng.below(3), model.next_uid);
        let victim = match model.members.get(index) {
            Some(member) if !self.fault.spares_existing_members() => member.uid,
            _ => first_new,
        };
        model.lasting =
            Some(Lasting { fault: self.fault, only: (!self.on_all).then_some(victim), first_new, flaw });
        model.trace_event(|| format!("fault: {self:?}"));
        if self.fault == Fault::MachineDown {
            for machine in if self.on_all {
                0..model.machines.all.len()
            } else {
                index..index + 1
            } {
                model.silence_machine(machine, Silence { since: model.now, until: None, off: true });
            }
        }
        model.pass_time(5000)
    }

    /// Checks the status of a cluster that the fault holds up or endangers, and returns its messages. During an
    /// attempt at a repair, the new member may not have failed yet, so the status may show the progress instead.
    fn check_status(self, model: &mut Model, is_attempt: bool) -> Result<String, Violation> {
        let (world, now) = (model.observe()?.0, at(model.now));
        let decision = decide(&world, now);
        let status = status::describe(&world, &decision, None, None, now);
        let messages: Vec<_> = status.conditions.iter().map(|condition| condition.message.as_str()).collect();
        let messages = messages.join("\n");
        let names: &[&str] = match self.fault {
            Fault::MachineDown => &["unreachable"],
            Fault::TerminatingPvc => &["PVC is being deleted"],
            Fault::BadNewDisks => &["crc mismatch"],
            Fault::BlockedPeers => &["peer URLs", "validating peerURLs"],
            other => &[other.start_error().unwrap()],
        };
        let is_at_risk = world
            .members
            .iter()
            .any(|member| member.data.started && member.data.risk().is_some());
        let is_named = names.iter().any(|name| messages.contains(name));
        let is_true = if is_at_risk {
            is_named && !status.holds(ConditionType::Ready)
        } else {
            let shows_progress =
                status.holds(ConditionType::Progressing) && !status.holds(ConditionType::Ready);
            is_named || (is_attempt && shows_progress) || decision == Decision::Settled
        };
        require(is_true, NAMED, || messages.clone())?;
        Ok(messages)
    }
}

fn is_intact(member: &SimMember) -> bool {
    !member.lost()
}

fn voters(model: &Model, counts: fn(&SimMember) -> bool) -> usize {
    let votes = |member: &SimMember| model.etcd.as_ref().is_some_and(|etcd| etcd.voter(member.uid));
    model.members.iter().filter(|member| votes(member) && counts(member)).count()
}

fn reconcile(model: &mut Model, duration: i64) -> Result<(), Violation> {
    let end = model.now + duration;
    while model.now < end {
        pass(model)?;
    }
    Ok(())
}

fn pass(model: &mut Model) -> Result<(), Violation> {
    let pause = match model.pass(None)? {
        Decision::Act { .. } => 500,
        Decision::Wait { .. } => 3000,
        Decision::Settled => 30_000,
    };
    model.pass_time(pause)
}

fn uninstall(model: &mut Model) -> Result<(), Violation> {
    let index = model.rng.below(3);
    let names = [model.members[index].name.clone()];
    if may_take_down(&model.observe()?.0, &names, at(model.now)).is_err() && !model.has_flaw(Flaw::NoGate) {
        return Ok(());
    }
    model.members.remove(index);
    require(voters(model, SimMember::running) >= 2, KEEPS_QUORUM, String::new)
}

fn heal(model: &mut Model) -> Result<(), Violation> {
    model.lasting = None;
    model.machines.all.iter_mut().for_each(|machine| machine.silence = None);
    model.clear_faults();
    // The next attempt at a repair can be up to half an hour away.
    for _ in 0..15 {
        if stall(model, None)?.is_none() {
            break;
        }
    }
    invariants::converged(model).map_err(|detail| Violation::new(HEALS, detail))
}

/// Consecutive seeds select consecutive cells, so every cell runs.
#[tag(gate, seeded)]
#[test]
fn no_operation_makes_a_lasting_fault_worse() {
    let cells = cells();
    let is_traced = seeds::replayed().is_some();

    let mut failures = Vec::new();
    for seed in seeds::with_regressions(cells.len() as u64) {
        let cell = cells[seed as usize % cells.len()];
        let mut model = Model::new(seed, is_traced);
        if let Err(Violation { invariant, detail }) = cell.run(&mut model, None) {
            let trace = model.trace.unwrap_or_default();
            failures
                .push(format!("{trace}QUORATE_SIM_SEED={seed} {cell:?} breaks \"{invariant}\": {detail}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn every_flaw_is_caught() {
    for (flaw, operation, fault, on_all, invariant) in [
        (
            Flaw::UnreadableIsAbsent,
            Operation::RollingUpdate,
            Fault::PermissionDenied,
            false,
            invariants::ON_PROOF,
        ),
        (Flaw::BlindTrials, Operation::RollingUpdate, Fault::MissingSecret, true, KEEPS_VOTERS),
        (Flaw::BlindTrials, Operation::Adoption, Fault::FullDisk, true, KEEPS_COPIES),
        (Flaw::UntriedIsPassed, Operation::RollingUpdate, Fault::BlockedPeers, true, invariants::TRIED),
        (Flaw::ForgetsAttempts, Operation::ScaleOut, Fault::BadNewDisks, true, BOUNDED),
        (Flaw::NoGate, Operation::Uninstall, Fault::MachineDown, false, KEEPS_QUORUM),
    ] {
        let cell = Cell { platform: PlatformKind::Hosts, operation, fault, on_all };
        let is_caught = |seed| {
            cell.run(&mut Model::new(seed, false), Some(flaw))
                .is_err_and(|found| found.invariant == invariant)
        };
        assert!((0..10).any(is_caught), "{flaw:?} never breaks \"{invariant}\"");
    }
}
