//! Failures between the operator and real etcd: lost responses, learners that never catch up, clusters that
//! never form, and authentication that was enabled manually.

use std::{process::Command, time::Duration};

use quorate_etcd::{Class, Endpoint, MemberClient, http::Http};
use quorate_plan::{Member, Membership, Policy, Step, World, status::ClusterStatus, version::Minor};
use quorate_test::{
    etcd::{binary, wait_until},
    in_process::{AfterStep, drive, fast_policy, member_dirs, reconciler, runtime, settled},
    load::endpoints,
    tag,
    up::Up,
};
use rustix::process::Signal;
use tokio::runtime::Runtime;

const CHANGE_TIMEOUT: Duration = Duration::from_secs(90);

async fn settle(up: &Up) -> World {
    drive(up, fast_policy(), CHANGE_TIMEOUT, |_, _, _| AfterStep::Continue, settled(3)).await
}

fn resize(up: &Up, size: u8) {
    up.write_manifest(&format!("{{size: {size}, version: {}}}", up.binary.version));
}

fn client(member: &Member) -> MemberClient {
    let endpoint = Endpoint {
        client_url: member.client_url.clone(),
        peer_url: member.peer_url.clone(),
        metrics_url: None,
    };
    MemberClient::new(endpoint, Http::new(), None)
}

async fn shrink(up: &Up) {
    resize(up, 3);
    settle(up).await;
}

quorate_test::test_versions!(
    interrupted_membership_changes_are_completed:
    #[tag(soak)] V3_5, #[tag(gate, slow)] V3_6, #[tag(soak)] V3_7
);

fn interrupted_membership_changes_are_completed(minor: Minor) {
    let up = Up::prepare(&binary(minor), 3);
    let runtime = runtime();

    run(&runtime, &up, a_cluster_that_never_forms_is_bootstrapped_again_with_new_names);

    run(&runtime, &up, an_add_with_a_lost_response_is_not_repeated);
    run(&runtime, &up, shrink);

    run(&runtime, &up, adding_the_same_learner_twice_is_idempotent);
    run(&runtime, &up, shrink);

    run(&runtime, &up, a_learner_that_never_catches_up_is_replaced);
    run(&runtime, &up, shrink);

    run(&runtime, &up, a_learner_whose_directory_is_deleted_before_it_starts_is_replaced);
    run(&runtime, &up, shrink);

    run(&runtime, &up, the_cluster_recovers_from_a_removal_that_may_commit_late);
}

/// Gives a case a stack frame of its own. The unoptimized futures of all cases do not fit into one.
fn run(runtime: &Runtime, up: &Up, case: impl AsyncFnOnce(&Up)) {
    runtime.block_on(case(up));
}

async fn an_add_with_a_lost_response_is_not_repeated(up: &Up) {
    resize(up, 5);
    let mut adds = 0;
    // The operator crashes before it can act on the response to the first add.
    let lost = |_: &World, step: &Step, result: &Result<(), _>| match step {
        Step::AddLearner { .. } if result.is_ok() => {
            adds += 1;
            if adds == 1 {
                AfterStep::Crash
            } else {
                AfterStep::Continue
            }
        }
        _ => AfterStep::Continue,
    };
    let world = drive(up, fast_policy(), CHANGE_TIMEOUT, lost, settled(5)).await;
    assert_eq!(adds, 2, "each new member is added exactly once");
    let Membership::Known(list) = world.membership else {
        panic!("no member list")
    };
    assert_eq!(list.len(), 5);
}

async fn adding_the_same_learner_twice_is_idempotent(up: &Up) {
    resize(up, 5);
    let stop = |_: &World, step: &Step, result: &Result<(), _>| {
        if matches!(step, Step::AddLearner { .. }) && result.is_ok() {
            AfterStep::Stop
        } else {
            AfterStep::Continue
        }
    };
    let world = drive(up, fast_policy(), CHANGE_TIMEOUT, stop, |_, _| false).await;
    let reserved = world.members.iter().find(|member| member.admission.is_none()).unwrap();
    let step = Step::AddLearner { name: reserved.name.clone(), peer_url: reserved.peer_url.clone() };
    let mut operator = reconciler(up, fast_policy()).await;
    operator.ensure().await.unwrap();
    let (world, _) = operator.observe().await.unwrap();
    operator
        .execute(&world, &step)
        .await
        .expect("etcd reports that the peer URL already exists, which counts as success");
    operator.ensure().await.unwrap();
    let (world, _) = operator.observe().await.unwrap();
    let Membership::Known(list) = world.membership else {
        panic!("no member list")
    };
    assert_eq!(list.iter().filter(|member| member.learner).count(), 1);
    drive(up, fast_policy(), CHANGE_TIMEOUT, |_, _, _| AfterStep::Continue, settled(5)).await;
}

async fn the_cluster_recovers_from_a_removal_that_may_commit_late(up: &Up) {
    let world = settle(up).await;
    let leads =
        |member: &&Member| member.report.as_ref().is_some_and(|report| report.leader == Some(report.id));
    let leader = world.members.iter().find(leads).unwrap();
    let others: Vec<_> = world.members.iter().filter(|member| member.name != leader.name).collect();
    // The leader rejects removals until its peer connections are 5 s old.
    tokio::time::sleep(Duration::from_secs(6)).await;
    for member in &others {
        up.signal_member(&member.name.0, Signal::KILL);
    }
    // In the first second after quorum loss, the request times out instead of being rejected.
    let gone = others[0];
    let failure = client(leader).remove(gone.report.as_ref().unwrap().id).await.unwrap_err();
    assert_eq!(failure.class, Class::Ambiguous, "{failure}");
    // After the killed members restart, the removal commits if the old leader is elected, and is dropped
    // if another member is. Either way the cluster recovers.
    let world = settle(up).await;
    let stayed = world.members.iter().any(|member| member.name == gone.name);
    println!(
        "the removal {}",
        if stayed {
            "was dropped"
        } else {
            "committed late, and the member was replaced"
        }
    );
    let names: Vec<_> = world.members.iter().map(|member| member.name.0.clone()).collect();
    assert_eq!(member_dirs(&up.dir()), names);
    assert_eq!(up.processes().len(), 3);
}

async fn a_learner_that_never_catches_up_is_replaced(up: &Up) {
    resize(up, 5);
    let policy = Policy { learner_timeout: Duration::from_secs(15), ..fast_policy() };
    let (mut frozen, mut removed) = (None, Vec::new());
    let freeze = |_: &World, step: &Step, result: &Result<(), _>| {
        match step {
            Step::Start { name, .. } if frozen.is_none() && result.is_ok() => {
                up.signal_member(&name.0, Signal::STOP);
                frozen = Some(name.0.clone());
            }
            Step::Remove { id, .. } if result.is_ok() => removed.push(*id),
            _ => {}
        }
        AfterStep::Continue
    };
    let world = drive(up, policy, CHANGE_TIMEOUT, freeze, settled(5)).await;
    let frozen = frozen.unwrap();
    assert_eq!(removed.len(), 1, "one learner was removed");
    assert!(!world.members.iter().any(|member| member.name.0 == frozen), "the learner was replaced");
    assert!(!up.member_dir(&frozen).exists());
    assert_eq!(up.processes().len(), 5, "the frozen process is gone too");
}

async fn a_learner_whose_directory_is_deleted_before_it_starts_is_replaced(up: &Up) {
    resize(up, 5);
    let mut deleted = None;
    let delete = |_: &World, step: &Step, result: &Result<(), _>| {
        if let Step::AddLearner { name, .. } = step
            && result.is_ok()
            && deleted.is_none()
        {
            std::fs::remove_dir_all(up.member_dir(&name.0)).unwrap();
            deleted = Some(name.clone());
            // Recovery must not depend on the operator's in-memory state.
            return AfterStep::Crash;
        }
        AfterStep::Continue
    };
    let world = drive(up, fast_policy(), CHANGE_TIMEOUT, delete, settled(5)).await;
    let Membership::Known(list) = world.membership else {
        panic!("no member list")
    };
    assert_eq!(list.len(), 5, "{list:?}");
    assert!(world.members.iter().all(|member| Some(&member.name) != deleted.as_ref()));
}

async fn a_cluster_that_never_forms_is_bootstrapped_again_with_new_names(up: &Up) {
    let policy = Policy { bootstrap_timeout: Duration::from_secs(3), ..fast_policy() };
    let mut first = Vec::new();
    let freeze = |_: &World, step: &Step, result: &Result<(), _>| {
        if let Step::Start { name, .. } = step
            && result.is_ok()
            && first.len() < 3
        {
            // Freeze two of the three members, so that no leader can be elected.
            if first.len() < 2 {
                up.signal_member(&name.0, Signal::STOP);
            }
            first.push(name.0.clone());
        }
        AfterStep::Continue
    };
    let world = drive(up, policy, CHANGE_TIMEOUT, freeze, settled(3)).await;
    assert_eq!(first.len(), 3);
    for name in &first {
        assert!(!world.members.iter().any(|member| member.name.0 == *name), "{name} is not used again");
        assert!(!up.member_dir(name).exists());
    }
    assert_eq!(up.processes().len(), 3);
}

/// Runs etcdctl against the cluster, bypassing the operator.
fn etcdctl(up: &Up, arguments: &str) -> String {
    let mut urls = Vec::new();
    wait_until("a member to be available", || {
        urls = endpoints(&up.dir());
        !urls.is_empty()
    });
    let (url, tls) = (&urls[0], up.dir().join("tls"));
    let files = [("CACERT", "ca.crt"), ("CERT", "client.crt"), ("KEY", "client.key")];
    let output = Command::new(up.binary.path.with_file_name("etcdctl"))
        .envs(
            files
                .map(|(name, file)| (format!("ETCDCTL_{name}"), tls.join(file)))
                .into_iter()
                .filter(|(_, file)| file.exists()),
        )
        .args(["--endpoints", url, "--dial-timeout=30s", "--command-timeout=30s"])
        .args(arguments.split(' '))
        .output()
        .unwrap();
    assert!(output.status.success(), "{arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn enable_authentication(up: &Up) {
    for arguments in ["user add root:secret", "user grant-role root root", "auth enable"] {
        etcdctl(up, arguments);
    }
    up.wait("the missing role to be reported", Duration::from_secs(90), lacks_role);
}

fn lacks_role(status: &ClusterStatus) -> bool {
    status
        .condition("Degraded")
        .is_some_and(|condition| condition.reason == "RoleMissing")
}

#[tag(soak)]
#[test]
fn manually_enabled_authentication_keeps_all_members_in_service() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let names = up.names();
    enable_authentication(&up);
    up.succeed(&["scale", "5"]);
    let victim = up.follower();
    let pid = up.member_pid(&victim);
    up.signal_member(&victim, Signal::KILL);
    up.wait("the member to restart", CHANGE_TIMEOUT, |status| {
        lacks_role(status) && status.ready == "3/5" && up.member_pid(&victim) != pid
    });
    let status = up.status();
    assert!(status.is("Available") && status.leader.is_some(), "{status:?}");
    let output = up.succeed(&["explain"]);
    assert!(
        output.contains("from 3 to 5 voters; blocked because etcd authentication is enabled"),
        "{output}"
    );
    assert_eq!(up.names(), names, "no member is created while it cannot join");
    etcdctl(&up, "--user root:secret auth disable");
    up.wait_ready(5);
}

#[tag(soak)]
#[test]
fn under_tls_the_operator_is_a_user_that_needs_a_role() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.write_spec(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.run();
    up.wait_ready(3);
    // Simulate a cluster whose authentication was enabled before the operator created its own user.
    up.kill();
    etcdctl(&up, "auth enable");
    etcdctl(&up, "user delete quorate-operator");
    up.run();
    up.wait("the missing role to be reported", Duration::from_secs(90), lacks_role);
    let message = up.status().condition("Degraded").unwrap().message.clone();
    assert!(message.contains("user quorate-operator, which does not have the root role"), "{message}");
    for arguments in ["user add quorate-operator --no-password", "user grant-role quorate-operator root"] {
        etcdctl(&up, arguments);
    }
    up.succeed(&["scale", "5"]);
    up.wait_ready(5);
    assert!(!up.status().is("Degraded"), "{:?}", up.status());
}
