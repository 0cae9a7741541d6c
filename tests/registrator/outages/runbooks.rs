//! The commands in the registrator's runbooks.

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{Etcd, binary},
    tag,
    terminal::Terminal,
};

use super::docker::{ADDRESS, on_private_host};

#[tag(soak, root, container_engine)]
#[test]
fn the_runbooks_show_a_conflict_a_lost_lease_and_a_twin() {
    on_private_host(|docker| {
        let mut etcd = Etcd::prepare(&binary(Minor::V3_6), "m0", docker.dir.path());
        etcd.start("new", &[etcd.peer()], &[]);
        etcd.wait_ready();
        let terminal = Terminal::open(&[]);
        terminal.export("ETCDCTL_ENDPOINTS", &etcd.client_url);
        terminal.export("no_proxy", "*");
        terminal.set("HOST", "127.0.0.1").set("KEY", "/registrator/web/shared");
        let wait = |command: &str, text: &str| {
            terminal.sh(&format!("until [[ $({command} 2>&1) = *'{text}'* ]]; do sleep 0.5; done"));
        };
        let start = |more: &str| {
            let uri = etcd.client_url.replace("http", "etcd");
            let arguments = format!("-ip={ADDRESS} -host-name=host1 -resync=5 {more} {uri}/registrator");
            docker.run_registrator("--net=host -v /var/run/docker.sock:/tmp/docker.sock", &arguments);
        };
        terminal.sh("etcdctl put KEY foreign");
        docker.run_web("one", "-p 80 -e SERVICE_ID=shared");
        start("-listen=127.0.0.1:8479");
        wait("docker logs registrator", "conflict:");
        terminal.diagnose("RegistratorConflict", "foreign");
        terminal.sh("etcdctl del KEY");
        wait("etcdctl get KEY", ADDRESS);

        terminal.sh("etcdctl lease revoke $(etcdctl lease list | tail -n 1)");
        wait("etcdctl get KEY", ADDRESS);
        for alert in [
            "RegistratorLosesLease",
            "RegistratorNotWriting",
            "RegistratorNotLooking",
            "RegistratorDockerErrors",
        ] {
            terminal.diagnose(alert, "lease");
        }

        docker.run("rename registrator twin");
        start("");
        wait("docker logs registrator", "another registrator is running");
        terminal.diagnose("RegistratorTwin", "twin");
    });
}
