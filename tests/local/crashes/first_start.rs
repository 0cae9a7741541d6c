//! Crashes the operator between the first start of a member and its first files. The next operator finds a member that
//! has started and has no data, which is also what a lost disk looks like.

use std::{fs, path::Path};

use quorate_plan::{Decision, Membership, Process, Step, World, version::Minor};
use quorate_reconciler::StepError;
use quorate_test::{
    HANG_TIMEOUT,
    etcd::binary,
    in_process::{AfterStep, drive, fast_policy, member_dirs, runtime, settled},
    load::connect,
    tag,
    up::Up,
};

use crate::updates::rolling::fake_etcd;

#[tag(gate)]
#[test]
fn a_crash_before_a_started_member_has_files_loses_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let hold = dir.path().join("hold");
    let real = binary(Minor::V3_6);
    let script = format!(
        "case $* in *--name=demo-*) while [ -e {} ]; do sleep 0.1; done ;; esac\nexec {} \"$@\"",
        hold.display(),
        real.path.display()
    );
    let up = Up::prepare(&fake_etcd(&dir, &real.version.to_string(), &script), 3);

    runtime().block_on(async {
        let formed = converge_after_a_crash(&up, &hold, 3).await;
        let mut client = connect(&formed.members[0].client_url).await.unwrap();
        client.put("kept", "yes", None).await.unwrap();

        up.write_manifest(&format!("{{size: 5, version: {}}}", real.version));
        let grown = converge_after_a_crash(&up, &hold, 5).await;

        let names = member_dirs(&up.dir());
        assert!(formed.members.iter().all(|member| names.contains(&member.name.0)), "{names:?}");
        for member in &grown.members {
            let mut client = connect(&member.client_url).await.unwrap();
            assert_eq!(client.get("kept", None).await.unwrap().count(), 1, "{}", member.name);
        }
    });
}

/// Crashes the operator after it has started the next member, and lets a new one reach `size` voters. No etcd gets beyond its
/// start while the file `hold` exists.
async fn converge_after_a_crash(up: &Up, hold: &Path, size: usize) -> World {
    fs::write(hold, "").unwrap();

    let mut started = None;
    let crash = |_: &World, step: &Step, result: &Result<(), StepError>| match (step, result) {
        (Step::Start { name, .. }, Ok(())) => {
            started = Some(name.clone());
            AfterStep::Stop
        }
        _ => AfterStep::Continue,
    };
    drive(up, fast_policy(), HANG_TIMEOUT, crash, |_, _| false).await;
    let started = started.unwrap();

    // The member is held until the new operator has acted on its first observation.
    let mut passes = 0;
    let done = |world: &World, decision: &Decision| {
        passes += 1;
        if passes == 1 {
            let member = world.members.iter().find(|member| member.name == started).unwrap();
            let is_running = matches!(member.process, Process::Running { .. });
            assert!(is_running && member.data.started && member.data.is_absent(), "{member:#?}");
        }
        if passes == 2 {
            fs::remove_file(hold).unwrap();
        }

        settled(size)(world, decision)
    };
    let world = drive(up, fast_policy(), HANG_TIMEOUT, |_, _, _| AfterStep::Continue, done).await;

    let Membership::Known(list) = &world.membership else {
        panic!("no member list")
    };
    assert!(list.len() == size && list.iter().all(|entry| !entry.learner), "{list:?}");
    assert_eq!(member_dirs(&up.dir()).len(), size);
    assert_eq!(up.processes().len(), size);

    world
}
