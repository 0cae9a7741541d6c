//! Real consumers of the registrator's keys: CoreDNS, Traefik, and the gRPC resolver of etcd's Go client.

use std::{
    fs,
    io::{Read, Write},
    net::{TcpStream, UdpSocket},
    path::PathBuf,
    process::Command,
};

use quorate_plan::version::Minor;
use quorate_test::{
    HANG_TIMEOUT,
    clients::{self, AUTHENTICATION, Process, Rotation},
    etcd::{binary, wait_until},
    guide::Guide,
    pages::Page,
    ports::free_port,
    registrator::{
        engine::{Engine, Run, id_of},
        eventually,
        process::RegistratorProcess,
    },
    tag, tree,
    up::Up,
};
use rustix::process::{Pid, Signal, kill_process};

use crate::lifecycle::{Fixture, PREFIX};

/// Finds a binary in `~/.cache/quorate/bin`, on `PATH`, or in `/usr/local/go/bin`.
pub fn find(name: &str) -> Option<PathBuf> {
    let cached = std::env::home_dir().unwrap_or_default().join(".cache/quorate/bin").join(name);
    let path = std::env::var_os("PATH").unwrap_or_default();
    let named = std::env::split_paths(&path).map(|dir| dir.join(name));
    std::iter::once(cached)
        .chain(named)
        .chain([PathBuf::from("/usr/local/go/bin").join(name)])
        .find(|path| path.is_file())
}

const A: u16 = 1;
pub const SRV: u16 = 33;

/// Sends a DNS query. Returns the type and data of each record, or `None` if the server does not respond.
pub fn query(port: u16, name: &str, kind: u16) -> Option<Vec<(u16, Vec<u8>)>> {
    let mut question = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        question.push(label.len() as u8);
        question.extend(label.as_bytes());
    }
    question.extend([0, 0, kind as u8, 0, 1]);
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(HANG_TIMEOUT / 3)).unwrap();
    // A connected socket reports a closed port at once.
    socket.connect(("127.0.0.1", port)).unwrap();
    socket.send(&question).unwrap();
    let mut buffer = [0; 4096];
    let length = socket.recv(&mut buffer).ok()?;
    let response = &buffer[..length];
    let count = u16::from_be_bytes([response[6], response[7]]);
    let mut at = question.len();
    let mut found = Vec::new();
    for _ in 0..count {
        // Skip the name, which ends with a zero byte or a two-byte pointer.
        while response[at] != 0 && response[at] < 0xc0 {
            at += 1 + usize::from(response[at]);
        }
        at += if response[at] == 0 { 1 } else { 2 };
        let kind = u16::from_be_bytes([response[at], response[at + 1]]);
        let size = usize::from(u16::from_be_bytes([response[at + 8], response[at + 9]]));
        found.push((kind, response[at + 10..at + 10 + size].to_vec()));
        at += 10 + size;
    }
    Some(found)
}

#[tag(soak, clients)]
#[tokio::test(flavor = "multi_thread")]
async fn coredns_answers_with_addresses_and_ports() {
    let coredns = find("coredns").expect("this test needs coredns");
    let mut stage = Fixture::new().await;
    stage.engine.put(&Run::new("web", 8080));
    stage.engine.put(&Run::new("web2", 8081).env("SERVICE_NAME=Team/Shop_Front"));
    // The plain keys are written too, and must stay outside the prefix that CoreDNS reads.
    stage.start(&["-output", "skydns=/skydns/local/cluster"]).await;
    let port = free_port();
    let file = stage.etcd.temp_dir.path().join("Corefile");
    let url = &stage.etcd.members[0].client_url;
    let text = format!(
        "cluster.local:{port} {{\n  bind 127.0.0.1\n  etcd {{\n    path /skydns\n    endpoint {url}\n  }}\n  errors\n}}\n"
    );
    fs::write(&file, text).unwrap();
    let _coredns = Process::start(Command::new(coredns).arg("-conf").arg(&file), file.with_extension("log"));
    let lookup = async |name: &'static str, kind: u16| {
        tokio::task::spawn_blocking(move || query(port, name, kind).unwrap_or_default())
            .await
            .unwrap()
    };
    let resolves = async || lookup("web.cluster.local", A).await == [(A, vec![10, 9, 17, 201])];
    eventually("the A record exists", resolves).await;
    let srv = lookup("web.cluster.local", SRV).await;
    assert_eq!(srv.len(), 1, "{srv:?}");
    let (kind, data) = &srv[0];
    // Priority 10, weight 100, port 8080.
    assert_eq!((*kind, &data[..6]), (SRV, [0, 10, 0, 100, 0x1f, 0x90].as_slice()));
    assert!(data[6..].windows(12).any(|part| part == b"host1-web-80"), "{data:?}");
    let srv = lookup("team-shop-front.cluster.local", SRV).await;
    assert_eq!(srv[0].1[4..6], 8081_u16.to_be_bytes());
    stage.engine.die(&id_of("web"), 0);
    eventually("the A record is removed", async || lookup("web.cluster.local", A).await.is_empty()).await;
    assert_eq!(stage.keys().await.len(), 1, "{PREFIX}");
    // The original's name resolves, and so does the name that consists of two plain labels.
    for (port, (name, id, domains)) in (9000_u16..).zip([
        ("web", "box/one", ["one.box.web.cluster.local", "box-one.web.cluster.local"]),
        ("web/_tcp/_http", "a", ["_http._tcp.web.cluster.local", "web-tcp-http.cluster.local"]),
        ("my_app", "a", ["a.my_app.cluster.local", "a.my-app.cluster.local"]),
        ("xn--caf-dma", "", ["xn--caf-dma.cluster.local", "xn-caf-dma.cluster.local"]),
    ]) {
        stage.engine.run(
            &Run::new(&format!("c{port}"), port)
                .label("SERVICE_NAME", name)
                .label("SERVICE_ID", id),
        );
        for domain in domains {
            let resolves = async || {
                let records = lookup(domain, SRV).await;
                records.len() == 1 && records[0].1[4..6] == port.to_be_bytes()
            };
            eventually(domain, resolves).await;
        }
    }
}

/// Starts an HTTP server that responds with `name`, and returns a container that publishes its port.
async fn backend(name: &'static str) -> Run {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let routes = axum::Router::new().fallback(move || async move { name });
    tokio::spawn(async move { axum::serve(listener, routes).await });
    Run::new(name, port)
}

/// Returns the body of Traefik's response for `web.example.com`, or `None` if Traefik is not listening.
pub fn fetch(port: u16) -> Option<String> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.set_read_timeout(Some(HANG_TIMEOUT)).unwrap();
    stream.write_all(b"GET / HTTP/1.0\r\nHost: web.example.com\r\n\r\n").ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    Some(response.split_once("\r\n\r\n")?.1.trim().to_owned())
}

/// Returns the production command with the guide's outputs, for a registrator that runs without a container.
fn registrator_command(guide: &Guide, up: &Up) -> String {
    let production = Guide(Page::read("docs/guides/registrator.md")).block("--restart=always");
    let (without_uri, _) = production.split_once("etcds://").unwrap();
    let without_uri = without_uri
        .replace("=/users/", &format!("={}/users/", up.dir().display()))
        .replace("-ip=10.9.17.201", "-ip=127.0.0.1")
        .replace(":8479", &format!(":{}", free_port()));

    without_uri + &guide.settings("-format=skydns", up, "registrator")
}

/// Follows `docs/clients/service-discovery.md`, on a cluster with TLS and authentication.
#[tag(soak, clients)]
#[tokio::test(flavor = "multi_thread")]
async fn coredns_and_traefik_follow_the_containers_as_users() {
    let (coredns, traefik) = (find("coredns").expect("this test needs coredns"), tree::tool("traefik"));
    let guide = Guide::read("service-discovery");
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    clients::start(&mut up, AUTHENTICATION, &guide.users());
    let temporary = tempfile::tempdir().unwrap();
    let (dir, dns_port, http_port) = (temporary.path(), free_port(), free_port());

    let engine = Engine::start(dir);
    let (first, second, third) = (backend("first").await, backend("second").await, backend("third").await);
    engine.put(&first);
    let docker_run = registrator_command(&guide, &up);
    let (options, arguments) = docker_run.split_once("quorate-registrator:0.1.0").unwrap();
    let variables = options.split_whitespace().filter(|word| word.starts_with("ETCD_"));
    let variables: Vec<_> = variables.filter_map(|word| word.split_once('=')).collect();
    let arguments: Vec<_> = arguments.split_whitespace().filter(|word| *word != "\\").collect();
    let binary = env!("CARGO_BIN_EXE_quorate-registrator");
    let _registrator = RegistratorProcess::start(binary, dir, &engine.host(), &arguments, &variables);

    let corefile = guide.settings("path /skydns", &up, "coredns");
    fs::write(
        dir.join("Corefile"),
        corefile.replace(":53 {", &format!(":{dns_port} {{\n    bind 127.0.0.1")),
    )
    .unwrap();
    let coredns = Process::start(Command::new(coredns).current_dir(dir), dir.join("coredns.log"));
    let providers = guide
        .settings("providers:", &up, "traefik")
        .replace("/etc/traefik", dir.to_str().unwrap());
    let local = format!(
        "global: {{checkNewVersion: false, sendAnonymousUsage: false}}\n\
         entryPoints: {{web: {{address: '127.0.0.1:{http_port}'}}}}\n"
    );
    fs::write(dir.join("traefik.yaml"), providers + &local).unwrap();
    fs::write(dir.join("routers.yaml"), guide.block("web@etcd")).unwrap();
    let start_traefik = || {
        let mut command = Command::new(&traefik);
        Process::start(command.current_dir(dir).arg("--configFile=traefik.yaml"), dir.join("traefik.log"))
    };
    let proxy = start_traefik();

    let ports = || -> Vec<u16> {
        let records = query(dns_port, "web.cluster.local", SRV).unwrap_or_default();
        records.iter().map(|(_, data)| u16::from_be_bytes([data[4], data[5]])).collect()
    };
    let expect_only = |run: &Run| {
        wait_until(&format!("only {} is in DNS", run.name), || ports() == [run.ports[0].1]);
        // Two requests in a row would reach both servers if the previous one were still configured.
        wait_until(&format!("only {} gets requests", run.name), || {
            (0..2).all(|_| fetch(http_port).as_ref() == Some(&run.name))
        });
    };
    expect_only(&first);

    up.succeed(&["restart", "--all", "--wait"]);
    engine.run(&second);
    for name in ["second", "first"] {
        wait_until(&format!("{name} gets a request"), || fetch(http_port).as_deref() == Some(name));
    }
    engine.die(&first.id, 0);
    expect_only(&second);

    // The registrator is not restarted. The two consumers need what the guide describes.
    Rotation::request(&up, "traefik").wait(&up);
    engine.run(&third);
    engine.die(&second.id, 0);
    assert_eq!(ports(), [0; 0], "CoreDNS still has the old certificates");
    kill_process(Pid::from_child(&coredns.child), Signal::USR1).unwrap();
    wait_until("CoreDNS is reloaded", || ports() == [third.ports[0].1]);
    assert_eq!(fetch(http_port).as_deref(), Some("second"), "Traefik still has the old certificates");
    drop(proxy);
    let _proxy = start_traefik();
    expect_only(&third);

    engine.die(&third.id, 0);
    wait_until("the route is removed", || fetch(http_port).as_deref() == Some("404 page not found"));
}

#[tag(soak, clients)]
#[tokio::test(flavor = "multi_thread")]
async fn the_resolver_of_etcds_go_client_finds_all_instances() {
    let go = find("go").expect("this test needs go");
    let mut stage = Fixture::new().await;
    stage.engine.put(&Run::new("a", 8080));
    stage.engine.put(&Run::new("b", 8081).label("SERVICE_REGION", "eu"));
    stage.start(&["-output", "grpc=grpc"]).await;
    let source = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/registrator/resolver");
    let binary = stage.etcd.temp_dir.path().join("resolver");
    let mut build = Command::new(go);
    build.args(["build", "-o"]).arg(&binary).arg(".").current_dir(source);
    let built = tokio::task::spawn_blocking(move || build.output().unwrap()).await.unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    let mut query = Command::new(binary);
    query.args([&stage.etcd.members[0].client_url, "etcd:///grpc/web", "2"]);
    let found = tokio::task::spawn_blocking(move || query.output().unwrap()).await.unwrap();
    let text = String::from_utf8_lossy(&found.stdout);
    let expected = "10.9.17.201:8080\n10.9.17.201:8081\n\
                  grpc/web/host1:a:80 10.9.17.201:8080 <nil>\n\
                  grpc/web/host1:b:80 10.9.17.201:8081 map[region:eu]\n";
    assert_eq!(text, expected, "{}", String::from_utf8_lossy(&found.stderr));
}
