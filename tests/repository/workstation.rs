//! `scripts/testbed/run-as-workstation` under sudo, where the binaries are below the home of another user.

use quorate_test::tag;

use crate::checkout::Checkout;

#[tag(root, ordinary_user)]
#[test]
fn a_binary_runs_without_capabilities_below_a_closed_home() {
    let output = Checkout::new(&["scripts/testbed/run-as-workstation", "scripts/testbed/run-with-open-home"]).run(
        r#"binary=~/.cache/quorate/target/debug/grep
        install -D "$(type -P grep)" "$binary"
        chown -R 12345:12345 ~
        chmod 750 ~
        chmod 700 ~/.cache
        unshare --user --map-user=65534 "$binary" --version || echo denied

        scripts/testbed/run-as-workstation ~/admin sh -ec "id -u; $binary -c '^CapEff:.0*$' /proc/self/status; touch written"
        ls ~/admin
        stat -c %a ~ ~/.cache"#,
    );
    assert_eq!(output, "denied, 65534, 1, tmp, written, 750, 700");
}
