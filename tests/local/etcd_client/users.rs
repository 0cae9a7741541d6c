//! Alarms, downgrades, users and logins.

use etcd_client::{AlarmAction, AlarmOptions, AlarmType, Client, ConnectOptions, Permission, PermissionType};
use futures::future::join_all;
use quorate_etcd::{Call, Class, Credentials, Endpoint, Login, MemberClient, http::Http};
use quorate_pki::Password;
use quorate_plan::{Report, version::Minor};
use quorate_test::{
    MILLIS, SECONDS,
    etcd::{Cluster, binary},
    rows::RowCoverage,
    tag,
};
use tokio::time::sleep;

use super::{client, endpoint, fails_as, raw};

#[tag(gate)]
#[tokio::test]
async fn a_login_that_fails_without_a_quorum_is_not_reported_as_missing_credentials() {
    let mut cluster = Cluster::start(&binary(Minor::V3_6), 2, &[]);
    let mut etcd = raw(&cluster.members[0]).await;
    etcd.user_add("root", "secret", None).await.unwrap();
    etcd.user_grant_role("root", "root").await.unwrap();
    etcd.auth_enable().await.unwrap();
    cluster.members[1].kill();

    let login = Login::new("root", Password::new("secret"));
    let http = Http::with(Credentials { login: Some(login.clone()), ..Credentials::default() });
    let member = MemberClient::new(endpoint(&cluster.members[0]), http, None).with_long_deadlines();
    let failure = member.read_database().await.unwrap_err();
    assert!(failure.message.starts_with("the login failed: ") && !failure.is_refusal(), "{failure}");
    assert!(!failure.is_forbidden() && login.is_undecided(), "{failure}");
}

pub async fn alarms_and_users(seen: &mut RowCoverage) {
    let flags = ["--quota-backend-bytes=2097152", "--auth-token-ttl=2"];
    let cluster = Cluster::start(&binary(seen.minor), 1, &flags);
    let member = client(&cluster.members[0]);
    let mut kv = raw(&cluster.members[0]).await;
    let id = member.report().await.unwrap().id;

    let too_long = kv.user_add("long", "x".repeat(73), None).await.unwrap_err();
    assert_eq!(seen.record_raw(Call::ChangeAuth, &too_long), Class::Refused);

    // Alarms.
    let full = loop {
        if let Err(error) = kv.put("key", vec![b'x'; 200_000], None).await {
            break error;
        }
    };
    assert_eq!(seen.record_raw(Call::AddLearner, &full), Class::Refused);
    let report = member.report().await.unwrap();
    assert_eq!((report.alarms, report.ready), (vec!["NOSPACE".to_owned()], true));

    let maintenance = kv.maintenance_client();
    let alarm = |action, alarm| {
        let mut maintenance = maintenance.clone();
        let mut options = AlarmOptions::new();
        options.with_member(id.0);
        async move { maintenance.alarm(action, alarm, Some(options)).await.unwrap() }
    };
    alarm(AlarmAction::Deactivate, AlarmType::Nospace).await;
    alarm(AlarmAction::Activate, AlarmType::Corrupt).await;
    // Use a delete, because a put would fail on the full database first.
    let error = kv.delete("key", None).await.unwrap_err();
    assert_eq!(seen.record_raw(Call::AddLearner, &error), Class::Broken);
    let report = member.report().await.unwrap();
    assert_eq!((report.alarms, report.ready), (vec!["CORRUPT".to_owned()], true));

    alarm(AlarmAction::Deactivate, AlarmType::Corrupt).await;
    assert!(member.report().await.unwrap().alarms.is_empty());
    kv.compact(member.report().await.unwrap().revision, None).await.unwrap();
    kv.maintenance_client().defragment().await.unwrap();

    // Downgrades.
    let none = member.downgrade(None).await;
    match seen.minor {
        Minor::V3_5 => drop(fails_as(none, Class::Done, seen)),
        _ => none.unwrap(),
    }
    fails_as(member.downgrade(Some(seen.minor)).await, Class::Refused, seen);
    let lower = Minor::ALL.into_iter().rev().find(|other| *other < seen.minor);
    if let Some(lower) = lower {
        member.downgrade(Some(lower)).await.unwrap();
        fails_as(member.downgrade(Some(lower)).await, Class::Done, seen);
        member.downgrade(None).await.unwrap();
    }

    // Users.
    for user in ["root", "plain"] {
        kv.user_add(user, "secret", None).await.unwrap();
    }
    kv.role_add("root").await.unwrap();
    kv.role_add("some").await.unwrap();
    let all = Permission::new(PermissionType::Readwrite, "a");
    kv.role_grant_permission("some", all).await.unwrap();
    kv.user_grant_role("root", "root").await.unwrap();
    kv.user_grant_role("plain", "some").await.unwrap();
    let nobody = kv.user_get("nobody").await.unwrap_err();
    assert_eq!(seen.record_raw(Call::Remove, &nobody), Class::Forbidden);

    let open = member.report().await.unwrap();
    kv.auth_enable().await.unwrap();
    fails_as(member.members().await, Class::Forbidden, seen);
    fails_as(member.read_database().await, Class::Forbidden, seen);
    fails_as(member.hash_kv(0).await, Class::Forbidden, seen);
    assert_eq!(member.unconfirmed_members().await.unwrap().len(), 1);

    // Without credentials, the report is assembled from endpoints that need no authentication.
    let anonymous = member.report().await.unwrap();
    let known = |report: &Report| {
        (report.id, report.cluster_id, report.leader, report.version.clone(), report.revision, report.ready)
    };
    assert_eq!((known(&anonymous), anonymous.term), (known(&open), 0));
    assert!(
        anonymous.db_size >= anonymous.db_size_in_use
            && anonymous.db_size_in_use > 0
            && anonymous.applied_index > 0,
        "{anonymous:?}"
    );

    // That also works if the peer port is unreachable.
    let unreachable_peer =
        Endpoint { peer_url: "https://127.0.0.1:1".into(), ..endpoint(&cluster.members[0]) };
    let anonymous = MemberClient::new(unreachable_peer, Http::new(), None).report().await.unwrap();
    assert_eq!(known(&anonymous), known(&open));

    let url = cluster.members[0].client_url.clone();
    let login = |user: &str, password: &str| {
        let options = ConnectOptions::new().with_user(user, password).with_auto_token_refresh(false);
        let url = url.clone();
        async move { Client::connect([url], Some(options)).await }
    };
    let wrong = login("root", "wrong").await.err().unwrap();
    assert_eq!(seen.record_raw(Call::Members, &wrong), Class::Forbidden);
    let mut plain = login("plain", "secret").await.unwrap();
    let denied = plain.member_remove(7).await.unwrap_err();
    assert_eq!(seen.record_raw(Call::Remove, &denied), Class::Forbidden);
    let denied = plain.hash_kv(0).await.unwrap_err();
    assert_eq!(seen.record_raw(Call::HashKv, &denied), Class::Forbidden);

    let mut root = login("root", "secret").await.unwrap();
    root.put("key", "value", None).await.unwrap();
    let overtaken = Box::pin(stale_auth_error(&root)).await;
    assert_eq!(seen.record_raw(Call::Remove, &overtaken), Class::RetryAfter(MILLIS(100)));

    // The token expires two seconds after its last use.
    let stale = loop {
        sleep(MILLIS(3_500)).await;
        if let Err(error) = root.put("key", "value", None).await {
            break error;
        }
    };
    assert_eq!(seen.record_raw(Call::Remove, &stale), Class::Forbidden);
    login("root", "secret").await.unwrap().auth_disable().await.unwrap();

    // With a voter that was added but never started, etcd refuses to remove the only running voter.
    let mut kv = raw(&cluster.members[0]).await;
    kv.member_add(["http://127.0.0.1:1"], None).await.unwrap();
    fails_as(member.remove(id).await, Class::RetryAfter(SECONDS(1)), seen);
}

/// Returns the error of a put that races with a change to the roles.
async fn stale_auth_error(root: &Client) -> etcd_client::Error {
    for number in 0.. {
        let mut other = root.clone();
        let puts = (0..20).map(|_| {
            let mut kv = root.clone();
            async move { kv.put("key", "value", None).await }
        });
        let (changed, puts) = tokio::join!(other.role_add(format!("role-{number}")), join_all(puts));
        changed.unwrap();
        if let Some(error) = puts.into_iter().find_map(Result::err) {
            return error;
        }
    }
    unreachable!("a put fails after a few role changes")
}
