//! What goes wrong between the operator and etcd, on real etcd: answers that get lost, members that never catch up,
//! clusters that never form.

use std::{process::Command, time::Duration};

use quorate::{
    etcd::{Class, Endpoint, MemberClient, http::Http},
    plan::{Incarnation, Membership, Policy, Step, World, status::ClusterStatus, version::Minor},
};
use rustix::process::Signal;

use crate::common::{
    etcd::{binary, wait_until},
    in_process::{Then, brisk, drive, engine, folders, runtime, settled},
    load::endpoints,
    up::Up,
};

const CHANGE_TIMEOUT: Duration = Duration::from_secs(90);

async fn form(up: &Up) -> World {
    drive(up, brisk(), CHANGE_TIMEOUT, |_, _, _| Then::GoOn, settled(3)).await
}

fn resize(up: &Up, size: u8) {
    up.write_manifest(&format!("{{size: {size}, version: {}}}", up.binary.version));
}

fn client(one: &Incarnation) -> MemberClient {
    let endpoint =
        Endpoint { client_url: one.client_url.clone(), peer_url: one.peer_url.clone(), metrics_url: None };
    MemberClient::new(endpoint, Http::new(), None)
}

#[test]
fn an_add_whose_answer_got_lost_is_not_made_twice() {
    for minor in [Minor::V3_5, Minor::V3_6, Minor::V3_7] {
        let up = Up::prepare(&binary(minor), 3);
        runtime().block_on(async {
            form(&up).await;
            resize(&up, 5);
            let mut adds = 0;
            // The answer to the first add is lost with the operator that asked.
            let lost = |_: &World, step: &Step, result: &Result<(), _>| match step {
                Step::AddLearner { .. } if result.is_ok() => {
                    adds += 1;
                    if adds == 1 { Then::Crash } else { Then::GoOn }
                }
                _ => Then::GoOn,
            };
            let world = drive(&up, brisk(), CHANGE_TIMEOUT, lost, settled(5)).await;
            assert_eq!(adds, 2, "{minor}: two members were added by two adds");
            let Membership::Known(list) = world.membership else { panic!("no member list") };
            assert_eq!(list.len(), 5);
        });
    }
}

#[test]
fn the_same_add_asked_twice_is_known_as_ones_own() {
    let up = Up::prepare(&binary(Minor::V3_6), 3);
    runtime().block_on(async {
        form(&up).await;
        resize(&up, 5);
        let stop = |_: &World, step: &Step, result: &Result<(), _>| {
            if matches!(step, Step::AddLearner { .. }) && result.is_ok() { Then::Stop } else { Then::GoOn }
        };
        let world = drive(&up, brisk(), CHANGE_TIMEOUT, stop, |_, _| false).await;
        let place = world.incarnations.iter().find(|one| one.admission.is_none()).unwrap();
        let step = Step::AddLearner { name: place.name.clone(), peer_url: place.peer_url.clone() };
        let mut operator = engine(&up, brisk()).await;
        operator.ensure().await.unwrap();
        let (world, _) = operator.observe().await.unwrap();
        operator
            .carry_out(&world, &step)
            .await
            .expect("etcd says that the URL is there already, which is as wanted");
        operator.ensure().await.unwrap();
        let (world, _) = operator.observe().await.unwrap();
        let Membership::Known(list) = world.membership else { panic!("no member list") };
        assert_eq!(list.iter().filter(|one| one.learner).count(), 1);
        drive(&up, brisk(), CHANGE_TIMEOUT, |_, _, _| Then::GoOn, settled(5)).await;
    });
}

#[test]
fn a_removal_that_may_commit_late_leaves_the_cluster_whole_either_way() {
    let up = Up::prepare(&binary(Minor::V3_6), 3);
    runtime().block_on(async {
        let world = form(&up).await;
        let leads =
            |one: &&Incarnation| one.report.as_ref().is_some_and(|report| report.leader == Some(report.id));
        let leader = world.incarnations.iter().find(leads).unwrap();
        let others: Vec<_> = world.incarnations.iter().filter(|one| one.name != leader.name).collect();
        // Before its links are 5 s old, the leader refuses any removal.
        tokio::time::sleep(Duration::from_secs(6)).await;
        for one in &others {
            up.signal_member(&one.name.0, Signal::KILL);
        }
        // Asked in the first second after the loss, it is only late, not refused.
        let gone = others[0];
        let failure = client(leader).remove(gone.report.as_ref().unwrap().id).await.unwrap_err();
        assert_eq!(failure.class, Class::Ambiguous, "{failure}");
        // When the killed members are started again it commits, if the old leader is elected, or is forgotten, if one
        // of the two is. Either way the cluster ends whole.
        let world = drive(&up, brisk(), CHANGE_TIMEOUT, |_, _, _| Then::GoOn, settled(3)).await;
        let stayed = world.incarnations.iter().any(|one| one.name == gone.name);
        println!(
            "the removal {}",
            if stayed { "was forgotten" } else { "committed late, and its member was replaced" }
        );
        let names: Vec<_> = world.incarnations.iter().map(|one| one.name.0.clone()).collect();
        assert_eq!(folders(&up.dir()), names);
        assert_eq!(up.processes().len(), 3);
    });
}

#[test]
fn a_learner_that_never_catches_up_is_given_up_and_another_is_tried() {
    let up = Up::prepare(&binary(Minor::V3_6), 3);
    runtime().block_on(async {
        form(&up).await;
        resize(&up, 5);
        let policy = Policy { learner: Duration::from_secs(15), ..brisk() };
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
            Then::GoOn
        };
        let world = drive(&up, policy, CHANGE_TIMEOUT, freeze, settled(5)).await;
        let frozen = frozen.unwrap();
        assert_eq!(removed.len(), 1, "one learner was given up");
        assert!(!world.incarnations.iter().any(|one| one.name.0 == frozen), "another one took its place");
        assert!(!up.member_dir(&frozen).exists());
        assert_eq!(up.processes().len(), 5, "the frozen process is gone too");
    });
}

#[test]
fn a_learner_whose_folder_is_deleted_before_it_starts_is_made_again() {
    let up = Up::prepare(&binary(Minor::V3_6), 3);
    runtime().block_on(async {
        form(&up).await;
        resize(&up, 5);
        let mut deleted = None;
        let delete = |_: &World, step: &Step, result: &Result<(), _>| {
            if let Step::AddLearner { name, .. } = step
                && result.is_ok()
                && deleted.is_none()
            {
                std::fs::remove_dir_all(up.member_dir(&name.0)).unwrap();
                deleted = Some(name.clone());
                // Nothing that only this operator knows is needed.
                return Then::Crash;
            }
            Then::GoOn
        };
        let world = drive(&up, brisk(), CHANGE_TIMEOUT, delete, settled(5)).await;
        let Membership::Known(list) = world.membership else { panic!("no member list") };
        assert_eq!(list.len(), 5, "{list:?}");
        assert!(world.incarnations.iter().all(|one| Some(&one.name) != deleted.as_ref()));
    });
}

#[test]
fn a_cluster_that_never_forms_starts_over_under_new_names() {
    let up = Up::prepare(&binary(Minor::V3_6), 3);
    runtime().block_on(async {
        let policy = Policy { bootstrap: Duration::from_secs(3), ..brisk() };
        let mut first = Vec::new();
        let freeze = |_: &World, step: &Step, result: &Result<(), _>| {
            if let Step::Start { name, .. } = step
                && result.is_ok()
                && first.len() < 3
            {
                // Two of three: no election can be won.
                if first.len() < 2 {
                    up.signal_member(&name.0, Signal::STOP);
                }
                first.push(name.0.clone());
            }
            Then::GoOn
        };
        let world = drive(&up, policy, CHANGE_TIMEOUT, freeze, settled(3)).await;
        assert_eq!(first.len(), 3);
        for name in &first {
            assert!(!world.incarnations.iter().any(|one| one.name.0 == *name), "{name} is not used again");
            assert!(!up.member_dir(name).exists());
        }
        assert_eq!(up.processes().len(), 3);
    });
}

/// What a person does beside the operator.
fn etcdctl(up: &Up, arguments: &str) -> String {
    let mut urls = Vec::new();
    wait_until("a member serves", || {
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

fn turn_on_authentication(up: &Up) {
    for arguments in ["user add root:secret", "user grant-role root root", "auth enable"] {
        etcdctl(up, arguments);
    }
    up.wait("the missing role to be told", Duration::from_secs(90), lacks_role);
}

fn lacks_role(status: &ClusterStatus) -> bool {
    status.condition("Degraded").is_some_and(|one| one.reason == "RoleMissing")
}

#[test]
fn authentication_that_was_turned_on_by_hand_takes_nobody_out_of_service() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let names = up.names();
    turn_on_authentication(&up);
    up.succeed(&["scale", "5"]);
    let victim = up.follower();
    let pid = up.member_pid(&victim);
    up.signal_member(&victim, Signal::KILL);
    up.wait("it to be back", CHANGE_TIMEOUT, |status| {
        lacks_role(status) && status.ready == "3/5" && up.member_pid(&victim) != pid
    });
    let status = up.status();
    assert!(status.is("Available") && status.leader.is_some(), "{status:?}");
    let said = up.succeed(&["explain"]);
    assert!(said.contains("5 are wanted, but etcd's authentication is on"), "{said}");
    assert_eq!(up.names(), names, "nobody is made who could not join");
    etcdctl(&up, "--user root:secret auth disable");
    up.wait_ready(5);
}

#[test]
fn under_tls_the_operator_is_a_user_that_needs_a_role() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.write_spec(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.run();
    up.wait_ready(3);
    // As a cluster is whose authentication was on before the operator made a user for itself.
    up.kill();
    etcdctl(&up, "auth enable");
    etcdctl(&up, "user delete quorate-operator");
    up.run();
    up.wait("the missing role to be told", Duration::from_secs(90), lacks_role);
    let message = up.status().condition("Degraded").unwrap().message.clone();
    assert!(message.contains("the user quorate-operator, which has not the role root"), "{message}");
    for arguments in ["user add quorate-operator --no-password", "user grant-role quorate-operator root"] {
        etcdctl(&up, arguments);
    }
    up.succeed(&["scale", "5"]);
    up.wait_ready(5);
    assert!(!up.status().is("Degraded"), "{:?}", up.status());
}
