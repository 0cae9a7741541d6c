//! How `scripts/test` selects tests, reports them and cleans up, with nextest on a tiny package.

use std::path::Path;

use quorate_test::{output::assert_contains_all, tag, tree};

use crate::checkout::Checkout;

const MANIFEST: &str = r#"
package = { name = "tiny", edition = "2024" }
test = [{ name = "kubernetes", test = false }]"#;

const PROFILES: &str = r#"
[profile.default]
fail-fast = false
test-threads = 1
junit.path = "junit.xml"
[profile.quick]
default-filter = 'not test(__soak)'
[profile.soak]
default-filter = 'test(__soak) | test(__seeded)'
[profile.all]"#;

const CAPABILITIES: &str = r#"
needs[kubernetes]='test(with_kubernetes)'
has_kubernetes() { [ -n "$KUBECONFIG" ]; }"#;

const SUITES: &str = r#"
tests_of[machine]='not binary(kubernetes)'
tests_of[kubernetes]='binary(kubernetes)'
set_up() { eval "${ON_set_up:-}"; }
tear_down() { echo "down-$1" >>~/ran; }"#;

/// Returns the source of a test that logs its name, and then runs the commands in the variable `ON_<name>`.
fn test_source(tagged_name: &str) -> String {
    let name = tagged_name.split("__").next().unwrap();
    let script = format!(r#"echo {name} >>~/ran; eval "$ON_{name}""#);
    let status = format!(r#"std::process::Command::new("bash").args(["-c", {script:?}]).status().unwrap()"#);
    format!("#[allow(non_snake_case)] #[test] fn {tagged_name}() {{ assert!({status}.success()) }}")
}

fn checkout() -> Checkout {
    let checkout = Checkout::new(&["scripts/test", "scripts/testbed/clean-up", "Makefile"]);
    checkout.write(".config/nextest.toml", PROFILES);
    checkout.write("scripts/lib/capabilities.bash", CAPABILITIES);
    checkout.write("scripts/lib/suites.bash", SUITES);
    checkout.write("scripts/install-tool", &format!("echo {:?}", tree::tool("cargo-nextest")));
    checkout.write("scripts/setup", "exit 0");

    let tests = ["one__soak", "two__soak", "with_kubernetes__soak", "short__seeded"];
    checkout.write("Cargo.toml", MANIFEST);
    checkout.write("src/lib.rs", "");
    checkout.write("tests/local.rs", &tests.map(test_source).concat());
    checkout.write("tests/kubernetes.rs", &test_source("audit"));

    // rustup would look for the toolchain in the new home directory.
    let cargo = Path::new(env!("CARGO"));
    let rustc = cargo.with_file_name("rustc");
    checkout.stub("cargo", &format!(r#"exec {cargo:?} "$@""#));
    checkout.stub(
        "rustc",
        &format!(r#"[[ $* != *tests/local.rs* ]] || eval "$ON_compile"; exec {rustc:?} "$@""#),
    );
    checkout.stub("rustdoc", &format!(r#"exec {:?} "$@""#, cargo.with_file_name("rustdoc")));
    checkout.stub("docker", "exit 1");

    checkout.run("cargo generate-lockfile");
    checkout
}

/// Runs a command, and returns its exit code, the tests and teardowns that ran, and its summary.
fn run(checkout: &Checkout, command: &str) -> [String; 3] {
    let machine = "export PATH=~/bin:$PATH KUBECONFIG=unused";
    [
        &format!("{machine}; : >~/ran; set +e; {command} >~/output; echo $?"),
        "xargs <~/ran",
        "sed -nE '/^SKIPPED|^REPEAT|^[0-9]+ passed/p' ~/output",
    ]
    .map(|script| checkout.run(script))
}

/// A test that hangs after it has started a daemon and, as Quorate starts etcd, a process with an empty environment.
/// All three hold a lock.
const HANGING_TEST: &str = r#"exec 9>~/lock; flock 9
setsid --fork sleep 600
setsid --fork env -i bash -c 'echo "${0#*=}" >"$1"; kill -STOP $$' "--data-dir=$TMPDIR/" ~/started
sleep 600"#;

#[tag(programs)]
#[test]
fn an_interrupted_make_test_leaves_nothing_running() {
    let checkout = checkout();
    checkout.stub("hanging-test", HANGING_TEST);
    checkout.run("mkfifo ~/started");

    for signal in ["TERM $!", "TERM -- -$!", "INT -- -$!", "HUP -- -$!"] {
        let left = checkout.run(&format!(
            r#"ON_short=hanging-test setsid env --default-signal make test &>~/output &
            dir=$(timeout 120 cat ~/started)
            kill -s {signal}
            wait $! && echo 'make succeeded'
            flock --wait 60 ~/lock true || echo processes
            [ ! -e "$dir" ] || echo files"#
        ));
        assert_eq!(left, "", "kill -s {signal}");
    }
}

#[tag(programs)]
#[test]
fn the_progress_of_the_compiler_reaches_a_pipe_at_once() {
    checkout().run(
        "export ON_compile='timeout 60 cat ~/seen || exit'
        mkfifo ~/seen
        scripts/test quick machine 2>&1 | while read -r line; do [[ $line != Compiling* ]] || timeout 60 cp /dev/null ~/seen; done",
    );
}

#[tag(programs)]
#[test]
fn a_failure_fails_the_run_but_stops_no_other_test() {
    let checkout = checkout();

    assert_eq!(
        run(&checkout, "ON_one='exit 1' scripts/test all machine kubernetes"),
        [
            "1",
            "one short two with_kubernetes down-machine audit down-kubernetes",
            "REPEAT make test-all SUITE=machine ONLY=one__soak, 4 passed, 1 failed, 0 skipped"
        ]
    );

    let reports = checkout.run("grep --count '<testcase .* time=' target/nextest/all/*.xml");
    assert_eq!(reports, "target/nextest/all/kubernetes.xml:1, target/nextest/all/machine.xml:4");
}

#[tag(programs)]
#[test]
fn a_failed_setup_is_undone_and_fails_the_run() {
    let command = "ON_set_up='[ $1 = machine ]' scripts/test quick kubernetes machine";

    assert_eq!(
        run(&checkout(), command),
        ["1", "down-kubernetes short down-machine", "1 passed, 0 failed, 0 skipped"]
    );
}

#[tag(programs)]
#[test]
fn a_skipped_test_is_named_and_fails_the_run_if_skips_are_forbidden() {
    let checkout = checkout();

    let [code, _, summary] = run(&checkout, "KUBECONFIG= scripts/test all machine");
    assert_eq!(code, "0");
    assert_contains_all(
        &summary,
        &["with_kubernetes__soak (needs kubernetes", "3 passed, 0 failed, 1 skipped"],
    );

    let [code, ..] = run(&checkout, "KUBECONFIG= QUORATE_TEST_ALLOWED_SKIPS= scripts/test all machine");
    assert_eq!(code, "1");
}

#[tag(programs)]
#[test]
fn a_run_without_tests_fails() {
    let checkout = checkout();

    assert_eq!(run(&checkout, "QUORATE_TEST_FILTER='test(typo)' scripts/test all machine")[..2], ["4", ""]);
    assert_eq!(run(&checkout, "scripts/test all typo"), ["2", "", ""]);
    assert_eq!(run(&checkout, "scripts/test all"), ["2", "", ""]);
}

#[tag(programs)]
#[test]
fn only_what_was_asked_for_is_compiled_and_run() {
    let checkout = checkout();
    checkout.write("tests/kubernetes.rs", "does not compile");
    let run = |command| run(&checkout, command);

    assert_eq!(run("scripts/test quick machine")[..2], ["0", "short down-machine"]);

    let one_binary = "QUORATE_TEST_FILTER='binary(local) & test(one)' scripts/test all kubernetes machine";
    assert_eq!(run(one_binary)[..2], ["0", "one down-machine"]);

    let any_binary =
        "QUORATE_TEST_FILTER='binary(local) & test(one) | test(two)' scripts/test all kubernetes";
    assert_eq!(run(any_binary)[..2], ["1", ""]);
}

#[tag(programs)]
#[test]
fn a_soak_rotates_through_the_tests_and_its_printed_command_repeats_a_failure() {
    let checkout = checkout();
    checkout.write(".ci/run", r#"exec scripts/test "$1" machine"#);

    assert_eq!(run(&checkout, "make soak SEED=1")[..2], ["0", "one short down-machine"]);
    assert_eq!(run(&checkout, "make soak SEED=4")[..2], ["0", "short down-machine"]);

    let fails_with_seed = "ON_two='[ $QUORATE_SEED$PROPTEST_RNG_SEED != 1818 ]'";
    let command = "make soak ONLY=two__soak SEED=18";
    assert_eq!(
        run(&checkout, &format!("{fails_with_seed} make soak SEED=18")),
        ["2", "short two down-machine", &format!("REPEAT {command}, 1 passed, 1 failed, 0 skipped")]
    );
    assert_eq!(run(&checkout, &format!("{fails_with_seed} {command}"))[..2], ["2", "two down-machine"]);
    assert_eq!(checkout.run("grep -c '^CAUSE assertion failed' ~/output"), "1");
}
