//! The guard of a cluster's first member restores a backup into its volume, even if it is interrupted.

use etcd_client::Client;
use quorate_backup::Source;
use quorate_plan::{ClusterState, version::Minor};
use quorate_test::{
    contents,
    etcd::{binary, wait_until},
    guard::{Guard, admission},
    in_process::runtime,
    tag,
    up::Up,
};

use super::fill;

#[tag(soak)]
#[test]
fn a_member_bootstraps_from_a_backup() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let before = runtime().block_on(async {
        let mut client = contents::client(&up.dir()).await;
        fill(&mut client).await;
        contents::all(&mut client).await
    });
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store");
    let url = store.display().to_string();

    let mut guard = Guard::prepare(&up.binary, "a", dir.path());
    let source = Source {
        own_cluster: "prod/new".into(),
        url: url.clone(),
        cluster: None,
        at: None,
        highest_revision: Some(7_000_000_000),
    };
    guard.assignment.restores = Some(source);
    let forming = admission(ClusterState::New, std::slice::from_ref(&guard));
    guard.start();
    assert_eq!(guard.request_start(&forming).0, 200);
    let says = |guard: &Guard, expected: &str| {
        let reason = || guard.state().and_then(|state| state.reason).unwrap_or_default();
        wait_until(expected, || reason().contains(expected));
    };
    says(&guard, "the restore is refused: ");
    guard.kill();

    // A restore that is killed halfway starts over.
    up.succeed(&["backup", "--to", &url]);
    guard.start();
    wait_until("the restore is in progress", || guard.volume.join(".restore/data").exists());
    assert!(!guard.data().exists(), "partial data must not be in etcd's data directory");
    guard.kill();
    guard.start();
    wait_until("the member is serving", || guard.is_ready());
    let held = |guard: &Guard| {
        let url = guard.assignment.client_url.clone();
        runtime().block_on(async {
            let mut client = Client::connect([url], None).await.unwrap();
            contents::all(&mut client).await
        })
    };
    assert_eq!(held(&guard), before);
    assert!(!guard.volume.join(".restore").exists());
    let restored = guard.state().unwrap().restored.unwrap();
    quorate_test::output::assert_contains_all(
        &restored,
        &[&url, "revision: 8400000000", "leases: 1 restored"],
    );

    // After the restore, the member restarts on its own data and does not read the backup again.
    guard.stop();
    std::fs::remove_dir_all(&store).unwrap();
    guard.start();
    guard.wait_ready();
    assert_eq!(held(&guard), before);
}
