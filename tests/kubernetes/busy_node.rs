//! Clusters on a node whose CPUs are all busy.

use quorate_plan::status::{ConditionType, Reason};
use quorate_test::{
    SECONDS,
    etcd::wait_until,
    kubernetes::{
        clients::{self, Direction},
        namespace::{TestNamespace, until_all_gone},
        pressure::{BusyPods, with_resources},
    },
    load::RATE,
    tag,
};

use crate::{load_report::planned, resources::wait_for_reason};

/// Counts the processes of [`BusyPods`]. A Pod whose shell fails can be ready for a moment too.
fn busy_loops() -> usize {
    let processes = std::fs::read_dir("/proc").unwrap().flatten();
    let commands = processes.filter_map(|process| std::fs::read(process.path().join("cmdline")).ok());
    commands.filter(|command| command.ends_with(b"while :; do :; done\0")).count()
}

#[tag(soak, alone)]
#[test]
fn on_a_busy_node_the_default_cluster_serves_and_a_starved_one_says_so() {
    until_all_gone();
    let (namespace, dir) =
        (TestNamespace::with_default_requests("quorate-busy"), tempfile::tempdir().unwrap());
    namespace.apply_spec("demo", "size: 5");
    namespace.wait_applied();
    // The other core is for the operator, backups and the node's own Pods.
    let cpu = "--output=jsonpath={.items[*].spec.containers[*].resources.requests.cpu}";
    let requests = namespace.kubectl.must(&["get", "pods", cpu], "");
    let millicores = requests.split(' ').map(|cpu| cpu.trim_end_matches('m').parse::<u32>().unwrap());
    assert!(millicores.sum::<u32>() <= 1000, "five members must fit on a node with two cores: {requests}");
    namespace.apply_spec("demo", "size: 3");
    namespace.wait_applied();
    clients::fetch(&namespace, dir.path());
    let _neighbors = BusyPods::start();
    let cpus = std::thread::available_parallelism().unwrap().get();
    wait_until("each CPU has a busy loop", || busy_loops() >= cpus);
    let load = clients::load(&namespace, RATE, Direction::Tls, &dir);
    std::thread::sleep(SECONDS(25));
    planned("the default requests", &load.finish());

    let load = clients::load(&namespace, RATE, Direction::Tls, &dir);
    namespace.apply_spec("demo", &format!("size: 3\n{}", with_resources("requests: {cpu: 10m}")));
    wait_for_reason(&namespace, ConditionType::CpuPressure, Reason::CpuStarved, "resources.requests.cpu");
    namespace.wait("demo", "the status is not green", |status| !status.is("Ready") && status.is("Degraded"));
    namespace.apply_spec("demo", "size: 3");
    namespace.wait_up_to("demo", "the shortage has ended", SECONDS(360), |status| {
        status.is("Ready") && !status.holds(ConditionType::CpuPressure)
    });
    assert_eq!(load.finish().lost, 0);
}
