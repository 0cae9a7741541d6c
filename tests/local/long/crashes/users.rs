//! Further cases of [`crate::users`].

use std::time::Duration;

use quorate_plan::{Decision, Policy, version::Minor};
use quorate_test::{
    etcd::binary,
    in_process::{fast_policy, reconciler, runtime},
    tag,
    up::Up,
    users::user,
};

use crate::users::ACCESS;

#[tag(gate)]
#[test]
fn an_operator_that_crashes_after_each_step_converges_and_then_writes_nothing() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.apply("", "");
    up.run();
    up.wait_ready(3);
    up.kill();
    up.apply("auth: {mode: Enabled}", &user("billing", ACCESS));
    runtime().block_on(async {
        let mut steps = Vec::new();
        for _ in 0..20 {
            let mut reconciler = reconciler(&up, fast_policy()).await;
            reconciler.ensure().await.unwrap();
            let (world, _) = reconciler.observe().await.unwrap();
            if let Some(step) = quorate_plan::decide(&world, jiff::Timestamp::now()).steps().first() {
                reconciler.execute(&world, step).await.unwrap();
                steps.push(step.kind());
            }
        }
        assert_eq!(
            steps.join(" "),
            "RoleAdd RoleGrantPermission RoleGrantPermission UserAdd UserGrantRole AuthEnable"
        );
        let mut reconciler = reconciler(
            &up,
            Policy { comparison_interval: Duration::ZERO, sample_interval: Duration::ZERO, ..fast_policy() },
        )
        .await;
        let mut indices = Vec::new();
        while indices.len() < 10 {
            let pass = reconciler.pass().await.unwrap();
            assert!(pass.outcomes.is_empty());
            let index = pass.status.members.iter().filter_map(|member| member.raft_index).max();
            indices.extend(index.filter(|_| pass.decision == Decision::Settled));
        }
        assert_eq!(indices[5], indices[9], "{indices:?}");
    });
}
