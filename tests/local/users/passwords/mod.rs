//! Password logins under TLS, tested through etcd's JSON gateway.

use std::{fs, path::PathBuf, time::Duration};

use quorate_plan::version::Minor;
use quorate_test::{
    clients::SERVER_ONLY,
    etcd::{binary, wait_until},
    gateway::{Gateway, user_files},
    in_process::runtime,
    load::{connect_with, endpoints},
    tag,
    up::Up,
    users::app,
};

pub const LIMIT: Duration = Duration::from_secs(240);
pub const AUTH: &str = "auth: {mode: Enabled}";
pub const TLS_FILES: [&str; 3] = ["ca.crt", "tls.crt", "tls.key"];

pub fn wait(up: &Up, generation: i64, reason: &str) {
    up.wait(reason, LIMIT, |status| {
        let reported = status
            .condition("AuthReady")
            .is_some_and(|condition| condition.reason == reason);
        reported && status.observed_generation == Some(generation) && status.is("Ready")
    });
}

/// Returns the client address of every member that has been created.
pub fn addresses(dir: PathBuf) -> impl Fn() -> Vec<String> + Send + 'static {
    move || {
        let status = fs::read_to_string(dir.join("status.yaml")).unwrap_or_default();
        let urls = status.lines().filter_map(|line| line.trim().strip_prefix("clientURL: "));
        urls.map(|url| url.trim_matches('"').trim_start_matches("https://").to_owned())
            .collect()
    }
}

#[tag(gate)]
#[test]
fn a_client_that_has_not_logged_in_gets_no_access_not_even_during_an_upgrade() {
    let mut up = Up::prepare(&binary(Minor::V3_5), 3);
    let (newer, secret) = (binary(Minor::V3_6), up.dir().join("secret.txt"));
    up.others.push(newer.clone());
    fs::write(&secret, "my own: pässword\n").unwrap();
    let key_pair =
        format!("password: {{file: {}}}, secret: {{keys: {{tls.crt: client.pem}}}}", secret.display());
    let users = app("generated", "password: {}") + &app("own", &key_pair) + &app("named", "secret: {}");
    up.apply(AUTH, &users);
    up.run();
    wait(&up, 1, "Enabled");
    let files = |user: &str| user_files(&up.dir().join("users").join(user));
    let (generated, named) = (files("generated"), files("named"));
    let gateway = Gateway::new(&generated, &TLS_FILES, None);
    let address = generated["hosts"].split(',').next().unwrap();
    let can_put = |login| ["/app/a", "/other"].map(|key| gateway.can_put(address, login, key));
    assert_eq!(can_put(("generated", &generated["password"])), [true, false]);
    assert_eq!(can_put(("own", "my own: pässword")), [true, false]);
    assert!(!named.contains_key("password") && !files("own").contains_key("tls.crt"));

    fs::write(&secret, "changed").unwrap();
    wait(&up, 2, "Enabled");
    wait_until("the new password is handed out", || {
        files("own").get("password").is_some_and(|new| new == "changed")
    });
    assert_eq!([can_put(("own", "changed"))[0], can_put(("own", "my own: pässword"))[0]], [true, false]);
    for file in ["logins.yaml", "record.yaml", "status.yaml"] {
        assert!(!fs::read_to_string(up.dir().join(file)).unwrap().contains("changed\n"), "{file}");
    }
    assert!(!up.log().contains("pässword") && up.log().contains("to close the watches"));

    let anonymous = gateway.keep_trying(addresses(up.dir()));
    let older = std::mem::replace(&mut up.binary, newer.clone());
    up.apply(AUTH, &users);
    up.wait("the upgrade", LIMIT, |status| status.observed_generation == Some(3) && status.is("Ready"));
    assert!(up.status().version == Some(newer.version.to_string()) && newer.version != older.version);
    anonymous.assert_refused();
    assert!(gateway.can_put(address, ("own", "changed"), "/app/a"));

    // The same client succeeds as soon as a member's name has a role, and the status says so.
    let leader = up.member(&up.leader()).unwrap();
    runtime().block_on(async {
        let mut root = connect_with(&endpoints(&up.dir())[0], &up.dir().join("tls")).await.unwrap();
        root.user_add(&*leader.name, "unused", None).await.unwrap();
        root.user_grant_role(&*leader.name, "root").await.unwrap();
    });
    assert_eq!(gateway.without_login(leader.client_url.trim_start_matches("https://")), [200; 3]);
    up.apply(AUTH, &(users + &app("later", "password: {}")));
    wait(&up, 4, "UnsafeGateway");
    assert!(!up.dir().join("users/later").exists());
}

#[test]
fn a_password_that_cannot_be_read_is_refused() {
    let up = Up::prepare(&binary(Minor::V3_6), 3);
    for (password, expected) in
        [("{file: /missing}", "/missing is missing or empty"), ("{secretName: a}", "use password.file")]
    {
        up.apply(AUTH, &app("app", &format!("password: {password}")));
        let output = up.command(&["up"]);
        assert!(String::from_utf8_lossy(&output.stderr).contains(expected), "{output:?}");
        assert_eq!(output.status.code(), Some(3));
    }
}

#[tag(gate)]
#[test]
fn a_cluster_with_server_side_tls_is_never_open() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let user = app("app", "secret: {}");
    up.apply(SERVER_ONLY, &user);
    up.run();
    wait_until("the CA exists", || up.dir().join("tls/ca.crt").exists());
    let gateway = Gateway::new(&user_files(&up.dir().join("tls")), &["ca.crt"], None);
    let anonymous = gateway.keep_trying(addresses(up.dir()));
    wait(&up, 1, "Enabled");
    let password = &user_files(&up.dir().join("users/app"))["password"];
    let can_put = || {
        Vec::from_iter(
            addresses(up.dir())()
                .iter()
                .map(|at| gateway.can_put(at, ("app", password), "/app/a")),
        )
    };
    assert_eq!(can_put(), [true; 3]);

    up.succeed(&["replace", &up.leader(), "--wait", "--timeout=200"]);
    let store = up.dir().join("store").display().to_string();
    assert!(up.succeed(&["backup", "--to", &store]).contains("verified  yes"));
    let before = up.status().cluster_id;
    up.succeed(&["restore", "--from", &store, "--yes", "--etcd", &up.binary.path.display().to_string()]);
    up.wait("the restore", LIMIT, |status| status.cluster_id != before && status.is("Ready"));
    assert_eq!(can_put(), [true; 3]);

    let generation = up.status().observed_generation.unwrap();
    up.apply("auth: {mode: Disabled}", &user);
    wait(&up, generation + 1, "Disabled");
    anonymous.assert_refused();
    assert_eq!(can_put(), [false; 3]);
}
