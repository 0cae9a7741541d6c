//! Checks that no decision depends on the text of a message. etcd's log lines and the kernel's errors for a
//! failed mount are evidence, and stay as they are.

use std::hash::{DefaultHasher, Hash, Hasher};

use jiff::Timestamp;
use quorate_plan::{
    Contents, Membership, ProbeError, Process, SnapshotState, TrialError, World, apply_rules, restore, status,
};

use crate::invariants::Violation;

/// Replaces every message with different random text. Once the original messages are put back into the results, the
/// rule, the steps, the advice, the status and the choice of survivors must be the same as before.
pub fn check(world: &World, now: Timestamp) -> Result<(), Violation> {
    let mut scrambled = world.clone();
    let mut originals = Vec::new();
    for (index, message) in messages(&mut scrambled).into_iter().enumerate() {
        let mut hasher = DefaultHasher::new();
        (index, now).hash(&mut hasher);
        let random = format!("{:016x}", hasher.finish());
        originals.push((random.clone(), format!("{}", std::mem::replace(message, random).escape_debug())));
    }
    if originals.is_empty() {
        return Ok(());
    }
    let expected = results(world, now);
    let restore = |text: String, (random, original): &(String, String)| text.replace(random, original);
    let found = originals.iter().fold(results(&scrambled, now), restore);
    if found == expected {
        Ok(())
    } else {
        Err(Violation::new("messages decide nothing", format!("{expected}\nbecame\n{found}")))
    }
}

fn results(world: &World, now: Timestamp) -> String {
    let ruling = apply_rules(world, now);
    let status = status::describe(world, &ruling.decision, None, None, now);
    let rule = ruling.rule.map(|rule| rule.name);
    format!("{rule:?} {:?} {status:?} {:?}", ruling.decision, restore::losses(world)).replace('\'', "\\'")
}

fn messages(world: &mut World) -> Vec<&mut String> {
    let mut all: Vec<&mut String> = Vec::new();
    all.extend(world.desired.problems.iter_mut().map(|problem| &mut problem.message));
    all.extend(&mut world.restored);
    let failure = world
        .configurations
        .candidate
        .as_mut()
        .and_then(|candidate| candidate.failure.as_mut());
    all.extend(failure.map(|failure| &mut failure.message));
    all.extend(
        world
            .trials
            .finished
            .iter_mut()
            .filter_map(|trial| trial.result.as_mut().err())
            .filter_map(|error| match error {
                TrialError::Rejected(cause) | TrialError::NoRoom(cause) | TrialError::Unknown(cause) => {
                    Some(cause)
                }
                TrialError::Skipped => None,
            }),
    );
    all.extend(world.hosts.iter_mut().filter_map(|host| host.problem.as_mut()));
    let successor = world.successor.iter_mut().filter_map(|successor| successor.member.as_mut());
    for member in world.members.iter_mut().chain(successor) {
        all.extend(member.closed.iter_mut().chain(&mut member.misplaced));
        if let Contents::Unreadable(error) = &mut member.data.contents {
            all.push(error);
        }
        all.extend(member.drift.as_mut().map(|drift| &mut drift.message));
        if let Process::Blocked { reason, .. } = &mut member.process {
            all.push(reason);
        }
    }
    for certificates in [&mut world.certificates.peer, &mut world.certificates.client] {
        all.extend(certificates.problem.iter_mut().chain(&mut certificates.defect));
    }
    for snapshot in &mut world.snapshots {
        if let SnapshotState::Failed { reason, .. } = &mut snapshot.state {
            all.push(reason);
        }
    }
    for silence in world.unresponsive.values_mut() {
        if let ProbeError::Unresponsive(reason) = silence {
            all.push(reason);
        }
    }
    if let Membership::Unknown { reason, .. } = &mut world.membership {
        all.push(reason);
    }
    all.retain(|message| !["input/output error", "read-only file system"].contains(&message.as_str()));
    all
}
