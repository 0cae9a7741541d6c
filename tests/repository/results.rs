//! How `scripts/test` selects tests, records results and continues an interrupted run, with nextest on a tiny package.

use std::path::Path;

use quorate_test::tree;

use crate::checkout::Checkout;

const MANIFEST: &str = r#"
package = { name = "tiny", edition = "2024" }
features.long = []
test = [{ name = "kubernetes", test = false }]"#;

const PROFILES: &str = r#"
[profile.default]
fail-fast = false
test-threads = 1
[profile.main]
default-filter = 'test(short)'
[profile.e2e]
default-filter = 'binary(kubernetes)'
[profile.group-one]
[profile.first]
inherits = "group-one"
default-filter = 'test(first::)'
[profile.group-other]
[profile.second]
inherits = "group-other"
default-filter = 'test(second::)'"#;

const CAPABILITIES: &str = r#"
needs[kubernetes]='test(with_kubernetes)'
has_kubernetes() { [ -n "$KUBECONFIG" ]; }"#;

const SETUPS: &str = "
setups=(etcd)
tests_of[etcd]=${SELECTED:-all()}
set_up() { :; }
tear_down() { :; }
run_other_checks() { :; }";

/// Returns the source of a test that logs its name, and then runs the commands in the variable `ON_<name>`.
fn test_source(name: &str) -> String {
    let script = format!(r#"echo {name} >>~/ran; eval "$ON_{name}""#);
    let status = format!(r#"std::process::Command::new("bash").args(["-c", {script:?}]).status().unwrap()"#);
    format!("#[test] fn {name}() {{ assert!({status}.success()) }}")
}

const EVERY_TEST: &str = "short audit one two three with_kubernetes";
const PASSED: &str = "main passed, e2e passed, first passed, second passed";

fn checkout() -> Checkout {
    let checkout = Checkout::new(&[
        "scripts/testbed/track-results",
        "scripts/test",
        "scripts/testbed/clean-up",
        "Makefile",
    ]);
    checkout.write(".config/nextest.toml", PROFILES);
    checkout.write("scripts/lib/capabilities.bash", CAPABILITIES);
    checkout.write("scripts/lib/setups.bash", SETUPS);
    checkout.write("scripts/install-tool", &format!("echo {:?}", tree::tool("cargo-nextest")));
    checkout.write("scripts/setup", "exit 0");

    let first = ["one", "two"].map(test_source).concat();
    let second = ["three", "with_kubernetes"].map(test_source).concat();
    let long = format!(
        r#"#[cfg(feature = "long")] mod long {{ mod first {{ {first} }} mod second {{ {second} }} }}"#
    );
    checkout.write("Cargo.toml", MANIFEST);
    checkout.write("tests/local.rs", &(test_source("short") + &long));
    checkout.write("tests/kubernetes.rs", &test_source("audit"));

    // rustup would look for the toolchain in the new home directory.
    let cargo = Path::new(env!("CARGO"));
    let rustc = cargo.with_file_name("rustc");
    checkout.stub("cargo", &format!(r#"exec {cargo:?} "$@""#));
    checkout.stub(
        "rustc",
        &format!(r#"[[ $* != *tests/local.rs* ]] || eval "$ON_compile"; exec {rustc:?} "$@""#),
    );
    checkout.stub("docker", "exit 1");

    checkout.run(
        "cargo generate-lockfile
         git config --global user.name Test; git config --global user.email test@example.com
         git init; git add .; git commit --message=first",
    );
    checkout
}

/// Runs a command, and returns its exit code, the tests that ran, and the results in the table.
fn run(checkout: &Checkout, command: &str) -> [String; 3] {
    let machine = "export PATH=~/bin:$PATH KUBECONFIG=unused";
    [
        &format!("{machine}; : >~/ran; set +e; {command} >~/output; echo $?"),
        "xargs <~/ran",
        "awk 'table { print $1, $2 } /^SUITE/ { table = 1 }' ~/output",
    ]
    .map(|script| checkout.run(script))
}

#[test]
fn an_interrupted_run_continues_and_a_named_suite_always_runs() {
    let checkout = checkout();
    let run = |command| run(&checkout, command);
    let interrupted = run("ON_one='kill $RUNNER; sleep 600' bash -c 'RUNNER=$$ exec scripts/test all'");
    assert_eq!(interrupted, ["143", "short audit one", ""]);
    assert_eq!(run("scripts/test all"), ["0", "one two three with_kubernetes", PASSED]);
    assert_eq!(run("scripts/test all"), ["0", "", PASSED]);
    assert_eq!(run("scripts/test first"), ["0", "one two", "first passed"]);
}

/// A test that hangs after it has started a daemon and, as Quorate starts etcd, a process with an empty environment.
/// All three hold a lock.
const HANGING_TEST: &str = r#"exec 9>~/lock; flock 9
setsid --fork sleep 600
setsid --fork env -i bash -c 'echo "${0#*=}" >"$1"; kill -STOP $$' "--data-dir=$TMPDIR/" ~/started
sleep 600"#;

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

#[test]
fn the_progress_of_the_compiler_reaches_a_pipe_at_once() {
    checkout().run(
        "export ON_compile='timeout 60 cat ~/seen || exit'
        mkfifo ~/seen
        scripts/test main 2>&1 | while read -r line; do [[ $line != Compiling* ]] || timeout 60 cp /dev/null ~/seen; done",
    );
}

#[test]
fn a_failure_replaces_a_pass_also_in_a_filtered_run() {
    let checkout = checkout();
    let run = |command| run(&checkout, command);
    let failed = PASSED.replace("first passed", "first failed");
    assert_eq!(run("ON_two='exit 1' scripts/test all"), ["1", EVERY_TEST, &failed]);
    assert_eq!(run("scripts/test all"), ["0", "one two", PASSED]);
    assert_eq!(
        run("ON_two='exit 1' QUORATE_TEST_FILTER='test(two)' scripts/test first"),
        ["1", "two", "first failed"]
    );
    assert_eq!(run("scripts/test all"), ["0", "one two", PASSED]);
}

#[test]
fn only_a_whole_suite_on_unchanged_files_passes() {
    let checkout = checkout();
    let run = |command| run(&checkout, command);
    assert_eq!(run("ON_short='touch new' scripts/test main"), ["0", "short", "main outdated"]);
    assert_eq!(run("rm new; SELECTED='none()' scripts/test e2e"), ["1", "", "e2e failed"]);
    assert_eq!(run("QUORATE_TEST_FILTER='test(one)' scripts/test first"), ["0", "one", "first filtered"]);
    assert_eq!(run("KUBECONFIG= scripts/test second"), ["0", "three", "second incomplete"]);
    assert_eq!(run("scripts/test all"), ["0", EVERY_TEST, PASSED]);
    assert_eq!(run("QUORATE_TEST_FILTER='test(one)' scripts/test all")[..2], ["0", "one"]);
    assert_eq!(run("QUORATE_TEST_FILTER='test(typo)' scripts/test first")[..2], ["1", ""]);
    assert_eq!(run("scripts/test all"), ["0", "", PASSED]);
}

#[test]
fn a_result_belongs_to_the_files_and_the_settings() {
    let checkout = checkout();
    let run = |command| run(&checkout, command);
    for command in
        ["scripts/test all", "QUORATE_CHAOS_SEED=2 scripts/test all", "touch new.md; scripts/test all"]
    {
        assert_eq!(run(command), ["0", EVERY_TEST, PASSED], "{command}");
    }
    let tested = checkout.run("git rev-parse --short HEAD; git add .; git commit --quiet --message=second");
    assert_eq!(run("scripts/test all"), ["0", "", PASSED]);
    assert_eq!(checkout.run("awk '/^second / { print $3 }' ~/output"), tested + "-dirty");
    for _ in 0..2 {
        assert_eq!(run("rm -rf .git; scripts/test all"), ["0", EVERY_TEST, PASSED]);
    }
}

#[test]
fn only_what_was_asked_for_is_compiled_and_run() {
    let checkout = checkout();
    checkout.write("tests/kubernetes.rs", "does not compile");
    let run = |command| run(&checkout, command);

    assert_eq!(run("scripts/test main"), ["0", "short", "main passed"]);
    assert_eq!(run("QUORATE_TEST_FILTER='binary(local) & test(one)' scripts/test first")[..2], ["0", "one"]);
    assert_eq!(
        run("QUORATE_TEST_FILTER='binary(local) & test(one) | test(two)' scripts/test first")[..2],
        ["1", ""]
    );

    assert_eq!(run("git checkout .; scripts/test all one"), ["0", "one two", "first passed"]);
    assert_eq!(run("scripts/test all typo"), ["1", "", ""]);
}
