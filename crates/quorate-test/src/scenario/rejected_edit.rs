//! The operations of the scenario while the spec has an edit that etcd rejects.

use quorate_plan::status::{ClusterStatus, ConditionType, Reason, rejections::RejectionKind};

use super::{Machine, Platform, Scenario, Setup, Step, eventually, process::Etcd, run_steps};

const EDIT: &str = "etcd: {extraArgs: {no-such-flag: x}}";
const FLAG: &str = "no-such-flag";
const ERROR: &str = "flag provided but not defined: -no-such-flag";

const STEPS: [(&str, Step); 11] = [
    ("create", |scenario| scenario.create()),
    ("edit", edit),
    ("crash", crash),
    ("repair", repair),
    ("scale-out", |scenario| scenario.scale(5)),
    ("scale-in", |scenario| scenario.scale(3)),
    ("replace", |scenario| scenario.replace()),
    ("back-up", |scenario| scenario.back_up()),
    ("restore", |scenario| scenario.restore()),
    ("recover", |scenario| scenario.recover()),
    ("revert", revert),
];

/// Runs the operations with TLS and authentication. Each must end with all voters serving without the edit.
pub fn run(platform: &mut dyn Platform) {
    run_steps(platform, &STEPS, Setup { tls: true, auth: true }, &[], Machine::Shared);
}

/// Returns whether only a rejected edit keeps the cluster from being ready.
pub(super) fn is_otherwise_ready(status: &ClusterStatus) -> bool {
    status.members_are_ready() && status.reason(ConditionType::SpecApplied) == Some(Reason::RolloutStopped)
}

/// Checks that no member has the edit, and that the status names the edit's error.
pub(super) fn check(scenario: &Scenario<'_>) {
    for member in &scenario.status.members {
        assert!(!Etcd::for_member(member).command_line.contains(FLAG), "{} has the edit", member.name);
    }

    eventually("the status names the rejected edit", || {
        let status = scenario.platform.published_status().ok_or("there is no status")?;
        if names_edit(&status) {
            Ok(())
        } else {
            Err(format!("{status:#?}"))
        }
    });
}

fn names_edit(status: &ClusterStatus) -> bool {
    let has_condition = status.get(ConditionType::SpecApplied).is_some_and(|applied| {
        applied.is_false()
            && applied.reason() == Some(Reason::RolloutStopped)
            && applied.message.contains(ERROR)
    });
    let has_rejection = status.rejections.iter().any(|rejection| {
        rejection.kind() == Some(RejectionKind::Update) && rejection.message.contains(ERROR)
    });
    has_condition && has_rejection
}

fn edit(scenario: &mut Scenario<'_>) {
    let before = pids(scenario);
    let mut fields = scenario.fields();
    fields.push(EDIT);

    scenario.platform.change_spec(&fields, Some(ERROR));
    scenario.has_rejected_edit = true;

    scenario.expect_members(3, 3);
    assert_eq!(pids(scenario), before, "the edit restarted a member");
}

/// Several exits in a row look like a crash loop, for which an edit could be the fix.
fn crash(scenario: &mut Scenario<'_>) {
    let member = scenario.leader();
    let mut etcd = Etcd::for_member(&member);

    for _ in 0..3 {
        etcd.kill();
        etcd = eventually("the killed member runs again", || {
            Etcd::find(&member)
                .filter(|next| next.pid != etcd.pid)
                .ok_or("it has no new process".into())
        });
        assert!(!etcd.command_line.contains(FLAG), "{} has the edit", member.name);
    }

    // The status may be older than the last kill.
    scenario.check();
    scenario.expect_members(3, 3);
}

fn repair(scenario: &mut Scenario<'_>) {
    let lost = scenario.leader();
    Etcd::for_member(&lost).lose_data();

    scenario.wait_ready(3, |status| status.members.iter().all(|member| member.name != lost.name));
    scenario.expect_members(3, 2);
}

fn revert(scenario: &mut Scenario<'_>) {
    let before = pids(scenario);

    scenario.platform.change_spec(&scenario.fields(), None);
    scenario.has_rejected_edit = false;

    scenario.wait_ready(3, |status| status.holds(ConditionType::SpecApplied));
    scenario.expect_members(3, 3);
    assert_eq!(pids(scenario), before, "the revert restarted a member");
}

fn pids(scenario: &Scenario<'_>) -> Vec<i32> {
    scenario
        .status
        .members
        .iter()
        .map(|member| Etcd::for_member(member).pid)
        .collect()
}
