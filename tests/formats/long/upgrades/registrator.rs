//! Further cases of [`crate::registrator`].

use std::{env, fs, path::PathBuf};

use quorate_test::{registrator::eventually, tag};

use crate::registrator::{Host, SIGNATURES, fixture, path};

#[tag(soak, last_release)]
#[tokio::test(flavor = "multi_thread")]
async fn the_fixture_is_what_e2e7a12_writes() {
    let released = env::var_os("QUORATE_RELEASED");
    let released =
        PathBuf::from(released.expect("set QUORATE_RELEASED to the output of scripts/build/earlier-release"));
    let host = Host::new().await;
    let _binary = host.run(released.join("quorate-registrator").to_str().unwrap());
    eventually("all keys are written", async || {
        let keys = host.keys().await;
        ["/registrator/", "traefik/", SIGNATURES]
            .iter()
            .all(|item| keys.keys().any(|key| key.starts_with(item)))
    })
    .await;
    let found = host.keys().await;
    let lease = host.registry.lease_of(found.keys().next().unwrap()).await;
    // The script `write` names the build whose fixture it creates.
    let writing = env::var("QUORATE_WRITE_FORMATS");
    if let Ok(commit) = &writing {
        let lines = found.iter().map(|(key, value)| format!("{key} = {value}\n"));
        fs::write(path(commit), format!("lease {lease}\n{}", lines.collect::<String>())).unwrap();
    }
    assert_eq!((lease, found), fixture(writing.as_deref().unwrap_or("e2e7a12")));
}
