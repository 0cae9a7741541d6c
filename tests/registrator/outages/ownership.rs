//! Keys that administrators, fayrus/registrator and earlier releases have written.

use std::collections::BTreeMap;

use super::{
    docker::{ADDRESS, until_ok},
    proxy::BOOKKEEPING,
    stage::{ETCD, Stage, equal, wait_for_log, wait_for_readiness},
};
use crate::lifecycle::{PREFIX, key};

/// A leftover is deleted only if the marker of an earlier release accounts for it.
pub fn manual_keys_survive_and_the_leftovers_of_earlier_releases_do_not(stage: &Stage) {
    stage.docker.run_web("web", "-p 80");
    let manual =
        [("mysql/host1:3306", "10.9.17.201:3306"), ("weights/host1:web", "5"), ("weights/host1:web:80", "5")];
    let manual = BTreeMap::from(manual.map(|(key, value)| (format!("{PREFIX}{key}"), value.to_owned())));
    let mut all = manual.clone();
    all.insert(key("gone"), format!("{ADDRESS}:1"));
    all.iter().for_each(|(key, value)| stage.put(key, value));
    let run = |flags: &str| {
        let mut registrator = stage.start(ETCD, format!("-deregister-on-exit {flags}").trim());
        wait_for_readiness(true);
        let marker = stage.read(BOOKKEEPING).into_keys().next().unwrap();
        assert!(registrator.terminate().success());
        marker
    };
    let [marker, _] = ["", "-ttl=0"].map(run);
    stage.expect(PREFIX, &all);

    // The markers of a predecessor with -ttl 0 that kept no ledger.
    for (text, flags) in [("host1 5e1f", ""), ("host1 10.9.17.201 Docker Engine 5e1f", "-ttl=0")] {
        stage.put(&marker, text);
        for name in ["gone", "web"] {
            stage.put(&key(name), &format!("{ADDRESS}:1"));
        }
        run(flags);
        stage.expect(PREFIX, &manual);
    }
}

/// Only a key that already has the desired value is adopted.
pub fn the_keys_of_the_fork_are_adopted_or_reported(stage: &Stage) {
    stage.docker.run_web("named", "-p 8080:80 -e SERVICE_ID=web-1");
    stage.docker.run_web("moved", "-p 8081:80");
    let adopted = [
        ("/registrator/web/web-1", "10.9.17.201:8080"),
        ("/skydns/local/web/web-1", r#"{"host":"10.9.17.201","port":8080}"#),
    ];
    let reported = [
        ("owns ", "/registrator/web/host1:moved:80", "10.9.17.201:7777"),
        ("unclaimed: ", "/registrator/web/4f66ad9a0b2e:moved:80", "10.9.17.201:8081"),
        ("unclaimed: ", "/skydns/local/web/host1-gone-80", r#"{"host":"10.9.17.201","port":1}"#),
    ];
    let elsewhere = ("/registrator/web/host2:web:80", "10.9.17.202:8080");
    for (key, value) in adopted
        .into_iter()
        .chain(reported.map(|(_, key, value)| (key, value)))
        .chain([elsewhere])
    {
        stage.put(key, value);
    }
    let registrator = stage.start(ETCD, "-output=skydns=/skydns/local -resync=2");
    wait_for_readiness(true);
    let found = stage.read("/");
    for (key, _) in adopted {
        assert!(found[key].lease() != 0 && found[key].version() == 2, "{key} is not adopted in place");
    }
    for (text, key, value) in reported {
        wait_for_log(&registrator, &format!("{text}{key}"));
        assert_eq!(found[key].value_str().unwrap(), value);
        stage.runtime.block_on(stage.registry.delete(key));
    }
    assert!(!registrator.log().contains("host2"));
    until_ok(|| equal(stage.read(&key("moved")).len(), 1));
    stage.docker.run("rm -f named moved");
    stage.expect("/", &[(elsewhere.0.into(), elsewhere.1.into())].into());
}
