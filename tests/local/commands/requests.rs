//! Requests that the reconciler would not act on.

use quorate_plan::version::Minor;
use quorate_standalone::supervisor::cluster_dir::ClusterDir;
use quorate_test::{
    HANG_TIMEOUT,
    etcd::binary,
    output::{assert_contains_all, assert_exit_code},
    tag,
    up::Up,
};

#[tag(soak)]
#[test]
fn only_a_rotation_that_will_happen_is_reported() {
    let mut up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let request = ClusterDir::new(up.dir()).rotation_request();
    let rotate = |up: &Up| up.command(&["rotate-certificates"]);
    assert_contains_all(
        &assert_exit_code(&rotate(&up), 3),
        &["peer TLS is disabled", "set spec.tls.client.mode to Managed"],
    );

    let peer_only = "tls: {peer: {mode: Managed}, client: {mode: Disabled}}";
    up.apply(&format!("{peer_only}, paused: true"), "");
    up.wait("the pause", HANG_TIMEOUT, |status| status.is("Paused"));
    assert_contains_all(&assert_exit_code(&rotate(&up), 3), &["remove spec.paused"]);
    assert!(!request.exists());
    assert_contains_all(
        &up.succeed(&["restart", "--all"]),
        &["the request waits until you remove spec.paused"],
    );

    up.apply(peer_only, "");
    up.wait("the end of the pause", HANG_TIMEOUT, |status| !status.is("Paused"));
    up.kill();
    let output = up.succeed(&["rotate-certificates"]);
    assert_contains_all(
        &output,
        &["of the peer CA only", "client certificates are not rotated", "`quorate up` is not running"],
    );
    assert!(request.exists());
}
