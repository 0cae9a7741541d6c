//! Measures the migration of three manually started members: the time for each learner, compared with adding
//! a learner manually, and the leader's CPU time.

use std::{
    sync::Arc,
    thread::sleep,
    time::{Duration, Instant},
};

use quorate_test::{
    bench::report::{Report, ms, process::cpu, s},
    etcd::{Binary, Cluster, Etcd, http_status, wait_until},
    in_process::runtime,
    load::{Load, connect},
    old::Etcdctl,
    up::Up,
};

use crate::{
    backups::fill,
    budget::Budget,
    measurements::{PAUSE, RATE},
};

const LIMIT: Duration = Duration::from_secs(1800);
const FLAGS: [&str; 2] = ["--unsafe-no-fsync=false", "--quota-backend-bytes=17179869184"];

pub fn measure(report: &mut Report, versions: &[Binary], _: &mut Budget) {
    let Some(binary) = versions.last() else {
        return;
    };
    let size = std::env::var("QUORATE_BENCH_JOIN_MIB").map_or(1024, |text| text.parse().unwrap());
    // With etcd's defaults, each member would keep thousands of these large entries in memory and on disk.
    let old = Cluster::start(
        binary,
        3,
        &[&FLAGS[..], &["--snapshot-count=200", "--snapshot-catchup-entries=100"]].concat(),
    );
    runtime().block_on(fill(&old.members[0].client_url, 0..size));
    let (old, urls) = with_defaults(old);
    let leads = async |member: &Etcd| {
        let status = connect(&member.client_url).await?.status().await.ok()?;
        member
            .pid()
            .filter(|_| status.header().is_some_and(|header| header.member_id() == status.leader()))
    };
    let leader = old.members.iter().find_map(|member| runtime().block_on(leads(member))).unwrap();
    let endpoints = urls.clone();
    let endpoints = Arc::new(move || endpoints.clone());
    let mut rows = Vec::new();
    let mut row = |description: &str, load: Load, work: &mut dyn FnMut()| {
        let (start, before) = (Instant::now(), cpu(leader));
        work();
        let (elapsed, used, outcome) = (start.elapsed(), cpu(leader) - before, load.finish());
        eprintln!("{description}: {elapsed:.1?}, {outcome}");
        rows.push(vec![
            description.into(),
            s(elapsed),
            format!("{used:.1} s"),
            ms(outcome.slowest_put()),
            ms(outcome.longest_gap()),
            outcome.failed.to_string(),
            outcome.lost.to_string(),
        ]);
    };
    let at_old = || Load::at(endpoints.clone(), RATE);
    row("no change", at_old(), &mut || sleep(Duration::from_secs(15)));

    let (etcdctl, mut learner, mut id) =
        (Etcdctl::new(binary, &urls, ""), old.prepare("learner"), String::new());
    let until_done = |command: String| {
        wait_until(&command, || {
            sleep(Duration::from_millis(500));
            etcdctl.command(&command).output().unwrap().status.success()
        })
    };
    row("learner added manually", at_old(), &mut || {
        id = etcdctl
            .run(&format!("member add learner --learner --peer-urls={}", learner.peer_url))
            .split_whitespace()
            .nth(1)
            .unwrap()
            .into();
        learner.start(
            "existing",
            &Vec::from_iter(old.members.iter().chain([&learner]).map(Etcd::peer)),
            &FLAGS,
        );
        wait_until("the learner responds", || {
            http_status(&format!("{}/version", learner.client_url)).is_some()
        });
        until_done(format!("member promote {id}"));
    });
    until_done(format!("member remove {id}"));
    learner.kill();
    std::fs::remove_dir_all(&learner.dir).unwrap();
    sleep(PAUSE);

    let mut up = Up::prepare(binary, 3);
    up.apply(
        &format!("etcd: {{quotaBackendBytes: 17179869184}}, bootstrap: {{join: {{endpoints: {urls:?}}}}}"),
        "",
    );
    up.run();
    let voters = |count| {
        _ = up.wait("another voter", LIMIT, |status| {
            status
                .members
                .iter()
                .filter(|member| member.name.starts_with("demo") && member.ready)
                .count()
                >= count
        })
    };
    row("first learner", at_old(), &mut || voters(1));
    row("second learner", at_old(), &mut || voters(2));
    sleep(PAUSE * 2);
    up.succeed(&["join", "finish"]);
    row("third learner", Load::start(&up.dir(), RATE), &mut || voters(3));
    row("source members retired", Load::start(&up.dir(), RATE), &mut || {
        _ = up.wait("the migration is complete", LIMIT, |status| status.is("Joined"))
    });
    report.paragraph(&format!("### Migrating {size} MiB, etcd {}", binary.version));
    report.table(
        &["step", "duration", "CPU of the source leader", "slowest put", "longest gap", "failed", "lost"],
        &rows,
    );
}

/// Restarts the members without the flags used for filling them, and returns their client URLs.
fn with_defaults(mut old: Cluster) -> (Cluster, Vec<String>) {
    let peers = Vec::from_iter(old.members.iter().map(Etcd::peer));
    old.members
        .iter_mut()
        .for_each(|member| member.start("existing", &peers, &FLAGS));
    wait_until("all members are healthy", || {
        old.members
            .iter()
            .all(|member| http_status(&format!("{}/health", member.client_url)) == Some(200))
    });
    let urls = old.members.iter().map(|member| member.client_url.clone()).collect();
    (old, urls)
}
