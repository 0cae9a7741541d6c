//! Further cases of [`crate::real`].

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{Cluster, binary},
    registrator::{eventually, process::RegistratorProcess, registry::Registry},
    tag,
};

use crate::real::{Containers, WAIT, docker, image};

const COUNT: usize = 24;

async fn docker_all(verb: &[&str], names: &[String]) {
    let arguments: Vec<String> =
        verb.iter().map(|&item| item.to_owned()).chain(names.iter().cloned()).collect();
    let run = move || docker(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
    tokio::task::spawn_blocking(run).await.unwrap().unwrap();
}

#[tag(soak, docker, clients)]
#[tokio::test(flavor = "multi_thread")]
async fn a_real_engine_has_no_missing_or_stale_keys() {
    docker(&["version", "--format", "{{.Server.Version}}"]).expect("this test needs a Docker engine");
    let etcd = Cluster::start(&binary(Minor::V3_6), 1, &[]);
    let url = etcd.members[0].client_url.clone();
    let registry = Registry::connect(&url).await;
    let prefix = format!("quorate-test-{}-", std::process::id());
    let names = (0..COUNT).map(|number| format!("{prefix}{number}")).collect();
    let all = Containers { names, image: image(&etcd.binary.path, "sync") };
    let uri = format!("etcd://{}/registrator", url.trim_start_matches("http://"));
    let socket = "unix:///var/run/docker.sock";
    let binary = env!("CARGO_BIN_EXE_quorate-registrator");
    let mut registrator = RegistratorProcess::start(binary, etcd.temp_dir.path(), socket, &[&uri], &[]);
    let watcher = registry.watch("/registrator/").await;
    // Other containers may run on this engine.
    let ours = async || {
        let all = registry.all("/registrator/").await;
        all.into_iter().filter(|(key, _)| key.contains(&prefix)).collect::<Vec<_>>()
    };
    let expect = async |description: &str, count: usize| {
        let elapsed = eventually(description, async || ours().await.len() == count).await;
        println!("{description}: in sync after {} ms", elapsed.as_millis());
    };

    for name in &all.names {
        all.run(name, &["--detach"], &WAIT).unwrap();
    }
    expect("docker run of 24", COUNT).await;
    docker_all(&["restart", "--time=1"], &all.names).await;
    // Each key gets the port that the engine has assigned now.
    let published = |name: &String| {
        let port = docker(&["port", name, "80/tcp"]).unwrap();
        let port = port.lines().next().and_then(|line| line.rsplit_once(':')).unwrap().1.to_owned();
        (format!("/registrator/quorate-test/host1:{name}:80"), format!("10.9.17.201:{port}"))
    };
    let mut expected: Vec<_> = all.names.iter().map(published).collect();
    expected.sort();
    eventually("docker restart of 24 in one command", async || ours().await == expected).await;
    docker_all(&["kill"], &all.names).await;
    expect("docker kill of 24 in one command", 0).await;
    docker_all(&["start"], &all.names).await;
    expect("docker start of 24 in one command", COUNT).await;
    docker_all(&["rename", &all.names[0]], &[format!("{prefix}renamed")]).await;
    eventually("the new name", async || ours().await.iter().any(|(key, _)| key.contains("renamed"))).await;
    docker_all(&["rename", &format!("{prefix}renamed")], &all.names[..1]).await;
    docker_all(&["stop", "--time=1"], &all.names).await;
    expect("docker stop of 24 in one command", 0).await;
    // A container that exits immediately may be registered briefly, but its key must not remain.
    for number in 0..4 {
        let name = format!("{prefix}short{number}");
        let _ = all.run(&name, &["--rm"], &["/etcd", "--version"]);
    }
    let host = format!("{prefix}host");
    docker(&[
        "run",
        "--detach",
        "--net=host",
        "--name",
        &host,
        &all.image,
        "/etcd",
        "gateway",
        "start",
        "--listen-addr=127.0.0.1:0",
        "--endpoints=127.0.0.1:1",
    ])
    .unwrap();
    expect("docker run with --net=host", 1).await;
    let (_, value) = ours().await.remove(0);
    docker(&["rm", "--force", &host]).unwrap();
    assert_eq!(value, "10.9.17.201:80");
    expect("docker rm of the last container", 0).await;
    assert!(registrator.is_running());
    assert!(!watcher.changes().is_empty());
}
