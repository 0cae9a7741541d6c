//! Runs a cluster through the released reconciler, whose types are converted to the current ones in every pass.

use std::{ops::ControlFlow, sync::Arc, time::Duration};

use jiff::Timestamp;
use quorate::{
    api::manifest,
    engine::{Clients, Driver, Engine, Pass, PassError, Platform, Turn, look},
    hosts::access::ClusterAccess,
    plan::{self, Decision, Policy, Presence, Step, status::ClusterStatus, version::Minor},
    process::{ProcessError, ProcessPlatform, binaries::Binaries, folder::Folder, setup},
};

use quorate_test::{etcd::binary, in_process::runtime, up::Up};

/// Ends the loop when the cluster is ready and matches its spec.
struct UntilSettled;

impl Driver<ProcessPlatform> for UntilSettled {
    type Guard = ();

    async fn begin(&mut self, _: &Engine<ProcessPlatform>) -> Turn<()> {
        Turn::Run(())
    }

    fn retry_after(&mut self, error: &PassError<ProcessError>, _: u32) -> Option<Duration> {
        panic!("{error}")
    }

    fn end(&mut self, _: &ProcessPlatform, result: Result<&Pass, &ClusterStatus>) -> ControlFlow<()> {
        let pass = result.unwrap();
        if pass.decision == Decision::Settled && pass.status.is("Ready") {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }
}

#[test]
fn a_released_program_runs_a_cluster() {
    let up = Up::prepare(&binary(Minor::V3_6), 3);
    up.apply("tls: {rotationWindow: 10m}", "");
    let folder = Folder::new(up.dir());
    let text = std::fs::read_to_string(folder.manifest()).unwrap();
    setup::prepare(&folder, &manifest::read(&text).unwrap()).unwrap();
    runtime().block_on(async {
        let binaries = Binaries::find(std::slice::from_ref(&up.binary.path)).await.unwrap();
        let platform = ProcessPlatform::new(folder.clone(), binaries, up.port);
        let mut engine = Engine::new(platform, Policy::default(), Arc::default(), None);
        engine.run(&mut UntilSettled).await;
        assert_eq!(engine.status().unwrap().ready, "3/3");

        let window = Duration::from_secs(600);
        assert_eq!(engine.platform().rotation_window(), Some(window));
        assert_eq!(engine.observe().await.unwrap().0.policy.spread, window);

        let mut clients = Clients::new(Arc::default());
        let mut world = look(folder.observed().await.unwrap(), &mut clients, Policy::default(), None).await;
        assert!(
            world
                .incarnations
                .iter()
                .all(|member| world.presence(member) == Presence::Running)
        );
        // The planner sees an edit of the released fields.
        world.desired.size = plan::ClusterSize::new(5).unwrap();
        assert!(matches!(plan::decide(&world, Timestamp::now()).steps(), [Step::Reserve { serial: 4, .. }]));
    });
}
