//! Extreme values of etcd's options.

use quorate_plan::version::Minor;
use quorate_test::{
    SECONDS,
    etcd::{EXTREME_OPTIONS, binary},
    tag,
    up::Up,
};

/// Edits `spec.etcd`, and waits until the condition `SpecApplied` has the expected status and text.
fn edit(up: &Up, options: &str, is_applied: bool, text: &str) {
    let before = up.status().observed_generation;
    up.apply(&format!("etcd: {{{options}}}"), "");

    up.wait(options, SECONDS(180), |status| {
        status.observed_generation > before
            && status.is("Ready") == is_applied
            && status
                .condition("SpecApplied")
                .is_some_and(|condition| condition.message.contains(text))
    });
}

#[tag(soak, alone)]
#[test]
fn extreme_options_are_rejected_or_can_be_reverted() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.apply("etcd: {}", "");
    up.run();
    up.wait_ready(3);

    edit(&up, "extraArgs: {max-learners: '0'}", false, "too many learner members");
    for options in EXTREME_OPTIONS {
        edit(&up, options, true, "");
    }
    edit(&up, "logLevel: fatal", true, "acts as warn");
}
