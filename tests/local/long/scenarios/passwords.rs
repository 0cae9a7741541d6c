//! Further cases of [`crate::passwords`].

use quorate_plan::version::Minor;
use quorate_test::{
    clients::SERVER_ONLY,
    etcd::{binary, wait_until},
    gateway::{Gateway, user_files},
    tag,
    up::Up,
    users::app,
};

use crate::passwords::{LIMIT, addresses, wait};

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
