//! The scenario's check that a healthy cluster is quiet.

use quorate_test::{
    SECONDS,
    scenario::noise::{Machine, Noise, Seen},
};

#[test]
fn only_measured_overload_excuses_a_timeout_and_only_for_a_minute() {
    let steps = [
        ("unknown", None),
        ("busy", Some(0.3)),
        ("overloaded", Some(0.9)),
        ("next", Some(0.1)),
        ("later", Some(0.1)),
    ];

    let mut noise = Noise::default();
    for (step, pressure) in steps {
        let errors = ["timed out".into()].into();
        noise.add(step, &Seen { errors, duration: SECONDS(60), pressure, ..Seen::default() }, "");
    }

    assert_eq!(noise.unexcused(), "[busy] timed out\n[later] timed out\n[unknown] timed out\n");
}

#[test]
fn nothing_excuses_a_timeout_of_a_scenario_that_runs_alone() {
    let errors = ["timed out".into()].into();
    let seen = Seen { errors, pressure: Some(0.9), ..Seen::default() };

    let mut noise = Noise::new(Machine::Exclusive);
    noise.add("overloaded", &seen, "");

    assert_eq!(noise.unexcused(), "[overloaded] timed out\n");
}
