//! Authentication and users in local mode, tested with etcdctl.

mod advisories;
mod lockout;
pub mod passwords;

use std::{
    fs,
    io::{BufRead, BufReader},
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use quorate_api::manifest;
use quorate_plan::{Decision, Policy, Step, version::Minor};
use quorate_test::{
    etcd::binary,
    in_process::{fast_policy, reconciler, runtime},
    load::{Load, connect_with, endpoints},
    tag,
    up::Up,
    users::{app, refused, user},
};

const LIMIT: Duration = Duration::from_secs(120);
const ACCESS: &str = "{prefix: /billing/, may: ReadWrite}, {from: /shared/a, to: /shared/m, may: Read}";
const READ_ALL: &str = "{prefix: '', may: Read}";

/// Builds an etcdctl command that uses only the files in a user's directory.
fn etcdctl(up: &Up, dir: &Path, expected: &str) -> Command {
    let mut command = Command::new(up.binary.path.with_file_name("etcdctl"));
    command.current_dir(dir).args(["--command-timeout=30s", "--dial-timeout=30s"]);
    let read = |name| fs::read_to_string(dir.join(name)).unwrap();
    if read("endpoints").starts_with("https") {
        command.args(["--cacert=ca.crt", "--cert=tls.crt", "--key=tls.key"]);
    } else {
        command.env("ETCDCTL_USER", format!("{}:{}", read("username"), read("password")));
    }
    command
        .arg("--endpoints")
        .arg(fs::read_to_string(dir.join("endpoints")).unwrap())
        .args(expected.split(' '));
    command
}

/// Returns whether a user can put a key with the files in its directory.
pub fn can_put(up: &Up, user: &str, key: &str) -> bool {
    let dir = up.dir().join("users").join(user);
    etcdctl(up, &dir, &format!("put {key} 1")).output().unwrap().status.success()
}

fn wait(up: &Up, generation: i64, reason: &str) {
    up.wait(reason, LIMIT, |status| {
        let reported = status
            .condition("AuthReady")
            .is_some_and(|condition| condition.reason == reason);
        reported && status.observed_generation == Some(generation) && status.is("Ready")
    });
}

quorate_test::test_versions!(
    users_have_only_their_access:
    #[tag(soak)] V3_5, V3_6, #[tag(soak)] V3_7
);

fn users_have_only_their_access(minor: Minor) {
    let mut up = Up::prepare(&binary(minor), 3);

    a_user_gets_no_credentials_that_exceed_its_access(&mut up);
    a_user_has_its_permissions_until_it_is_deleted(&mut up);
}

/// Creates the cluster, and ends at generation 3.
fn a_user_gets_no_credentials_that_exceed_its_access(up: &mut Up) {
    let [billing, audit] = ["billing", "audit"].map(|name| up.dir().join("users").join(name));
    up.apply("", &user("billing", ACCESS));
    up.run();
    wait(up, 1, "NotEnforced");
    assert!(!billing.exists());

    up.apply("auth: {mode: Disabled}", &user("billing", ACCESS));
    wait(up, 2, "Disabled");
    up.wait("the credentials", LIMIT, |_| billing.join("tls.crt").exists());

    // A user keeps the credentials that it has.
    up.apply("", &(user("billing", ACCESS) + &user("audit", READ_ALL)));
    wait(up, 3, "NotEnforced");
    assert!(etcdctl(up, &billing, "put /billing/b 1").output().unwrap().status.success());
    assert!(!audit.exists());
}

fn a_user_has_its_permissions_until_it_is_deleted(up: &mut Up) {
    let others = user("audit", READ_ALL);
    let both = user("billing", ACCESS) + &others;
    up.apply("auth: {mode: Disabled}", &both);
    wait(up, 4, "Disabled");
    let load = Load::start(&up.dir(), 50);
    up.apply("auth: {mode: Enabled}", &both);
    wait(up, 5, "Enabled");
    let [billing, audit] = ["billing", "audit"].map(|name| up.dir().join("users").join(name));
    let may = |up: &Up, dir: &Path, expected: &str| {
        let output = etcdctl(up, dir, expected).output().unwrap();
        assert!(
            output.status.success() || String::from_utf8_lossy(&output.stderr).contains("permission denied"),
            "{output:?}"
        );
        output.status.success()
    };
    let tried = [
        "put /billing/a 1",
        "get /shared/b",
        "put /shared/b 1",
        "get /shared/m",
        "put /billing0 1",
        "user list",
    ];
    assert_eq!(tried.map(|words| may(up, &billing, words)), [true, true, false, false, false, false]);
    assert_eq!(tried.map(|words| may(up, &audit, words)), [false, true, false, true, false, false]);
    let outcome = load.finish();
    assert_eq!(outcome.rejected, 0, "{outcome}");
    outcome.assert_uninterrupted("enabling authentication");

    let mut watch = etcdctl(up, &billing, "watch /billing/a --rev 1")
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let mut events = BufReader::new(watch.stdout.take().unwrap()).lines();
    assert_eq!(events.next().unwrap().unwrap(), "PUT");
    runtime().block_on(async {
        let mut root = connect_with(&endpoints(&up.dir())[0], &up.dir().join("tls")).await.unwrap();
        root.user_add("peoples", "secret", None).await.unwrap();
    });
    let load = Load::start(&up.dir(), 50);
    up.apply("auth: {mode: Enabled}", &(others.clone() + &user("peoples", ACCESS)));
    up.wait("restarts", LIMIT, |status| {
        status.operation.as_ref().is_some_and(|operation| operation.kind == "Restart")
    });
    up.kill();
    up.run();
    wait(up, 6, "NameTaken");
    runtime().block_on(async {
        let mut root = connect_with(&endpoints(&up.dir())[0], &up.dir().join("tls")).await.unwrap();
        root.put("/billing/a", "later", None).await.unwrap();
    });
    // Since 3.6, etcdctl does not exit when its watch is rejected.
    std::thread::sleep(Duration::from_secs(2));
    watch.kill().unwrap();
    watch.wait().unwrap();
    assert_eq!(events.map(Result::unwrap).collect::<Vec<_>>(), ["/billing/a", "1"]);
    assert!(!billing.exists() && !up.dir().join("users/peoples").exists());
    up.apply("auth: {mode: Disabled}", &others);
    wait(up, 7, "Disabled");
    assert!(may(up, &audit, "user get peoples"));
    assert_eq!(load.finish().lost, 0);
}

quorate_test::test_versions!(
    without_tls_users_have_passwords_and_the_cluster_is_still_managed:
    #[tag(soak)] V3_5, #[tag(soak)] V3_6, #[tag(soak)] V3_7
);

fn without_tls_users_have_passwords_and_the_cluster_is_still_managed(minor: Minor) {
    let mut up = Up::prepare(&binary(minor), 3);
    let apply = |up: &Up, mode| {
        up.apply(
            &format!("auth: {{mode: Enabled}}, tls: {{client: {{mode: {mode}}}}}"),
            &user("billing", ACCESS),
        )
    };
    // With etcd 3.6, also disable client TLS while authentication is enabled.
    let moves = minor == Minor::V3_6;
    apply(&up, if moves { "Managed" } else { "Disabled" });
    up.run();
    wait(&up, 1, "Enabled");
    apply(&up, "Disabled");
    wait(&up, 1 + i64::from(moves), "Enabled");
    up.succeed(&["replace", &up.leader(), "--wait", "--timeout=100"]);
    let billing = up.dir().join("users/billing");
    let may = |words| etcdctl(&up, &billing, words).output().unwrap().status.success();
    assert_eq!(["put /billing/a 1", "put /other 1"].map(may), [true, false]);
    let store = up.dir().join("store").display().to_string();
    assert!(up.succeed(&["backup", "--to", &store]).contains("verified  yes"));
    for dir in [billing, up.dir().join("login")] {
        assert!(!up.log().contains(&fs::read_to_string(dir.join("password")).unwrap()));
    }
}

#[tag(soak)]
#[test]
fn a_recreated_user_has_a_new_password_that_a_restore_keeps() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let billing = up.dir().join("users/billing");
    let spec = "auth: {mode: Enabled}, tls: {client: {mode: Disabled}}";
    let password = || fs::read_to_string(billing.join("password")).ok();
    let works = |up: &Up| etcdctl(up, &billing, "put /billing/a 1").output().unwrap().status.success();
    up.apply(spec, &user("billing", ACCESS));
    up.run();
    wait(&up, 1, "Enabled");
    up.wait("the first password", LIMIT, |_| password().is_some());
    let leaked = password();
    let store = up.dir().join("store").display().to_string();
    up.succeed(&["backup", "--to", &store]);

    up.apply(spec, "");
    wait(&up, 2, "Enabled");
    up.apply(spec, &user("billing", ACCESS));
    wait(&up, 3, "Enabled");
    up.wait("the second password", LIMIT, |_| password().is_some());
    let current = password();
    assert_ne!(current, leaked);
    assert!(works(&up));

    up.succeed(&["restore", "--from", &store, "--yes"]);
    up.wait("the restored cluster", LIMIT, |status| status.is("Ready") && status.is("AuthReady"));
    assert_eq!(password(), current);
    assert!(works(&up));
}

#[test]
fn bad_users_are_refused_with_the_cause() {
    let good = user("a", ACCESS);
    let more = [
        (
            good.replace("demo", "other"),
            "spec.cluster is \"other\", but the cluster in this manifest is demo",
        ),
        (good.replace("access:", "roles: [], access:"), "unknown field spec.roles"),
        (good.replace("EtcdUser", "EtcdUsers"), "kind: EtcdUser"),
        (user("../a", ACCESS), "a user name must be"),
        (good.repeat(2), "twice"),
        (app("a", "secret: {keys: {tls.crt: ../a}}"), "a key must be"),
        (app("a", "password: {file: a}"), "an absolute path"),
    ];
    for (text, words) in refused().into_iter().chain(more) {
        let text = format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: demo}}\nspec: {{size: 3}}\n{text}"
        );
        let error = manifest::read(&text).unwrap_err().to_string();
        assert!(error.contains(words), "{text}{error}");
    }
}

#[tag(soak)]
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
            let decision = quorate_plan::decide(&world, jiff::Timestamp::now());
            if let Some(step @ Step::Auth(_)) = decision.steps().first() {
                reconciler.execute(&world, step).await.unwrap();
                steps.push(step.kind());
            }
        }
        assert_eq!(
            steps.join(" "),
            "RoleAdd RoleAdd RoleGrantPermission RoleGrantPermission UserAdd UserGrantRole AuthEnable RoleAdd RoleDelete"
        );
        let mut reconciler = reconciler(
            &up,
            Policy { comparison_interval: Duration::ZERO, sample_interval: Duration::ZERO, ..fast_policy() },
        )
        .await;
        while reconciler.pass().await.unwrap().decision != Decision::Settled {}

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
