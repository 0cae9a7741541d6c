//! The manual's emergency procedures for hosts, with TLS, authentication and encrypted backups.

use quorate_test::{
    age::Key,
    guide::Guide,
    hosts::{Hosts, MEMBERS},
    pages::Page,
    tag,
    terminal::Terminal,
};

fn start(count: usize) -> (Hosts, Terminal) {
    let hosts = Hosts::prepare(count);
    let terminal = Terminal::on_workstation(hosts.temp_dir.path());
    let spec = format!(
        "size: 3, auth: {{mode: Enabled}}, tls: {{rotationWindow: 5s}}, backup: {{store: {{url: /var/share/store}}, \
         schedule: 0 0 29 2 *, continuous: true, encryption: {{recipients: [{}], includeCredentials: true}}}}",
        Key::generate(&terminal.path("key.txt"), &[]).recipient
    );
    hosts.up(&spec, count);
    hosts.etcdctl(&["put", "key", "kept"]);
    std::fs::copy(hosts.manifest(&spec, count), terminal.path("cluster.yaml")).unwrap();
    let dir = hosts.dir().display().to_string();
    terminal.set("DIRECTORY", &dir).export("QUORATE_DIR", &dir);
    (hosts, terminal)
}

fn assert_recovered(hosts: &Hosts) {
    hosts.wait_healthy();
    hosts.wait("changes are recorded", |status| status.is("AuthReady") && status.is("Recording"));
    assert_eq!(hosts.etcdctl(&["get", "key", "--print-value-only"]), "kept\n");
}

/// A timeout stands for Ctrl-C, and grows until the watch has printed something.
fn look_up_a_deletion(hosts: &Hosts, terminal: &Terminal) {
    hosts.etcdctl(&["put", "/app/key", "value"]);
    let deleted: serde_json::Value =
        serde_json::from_str(&hosts.etcdctl(&["del", "/app/key", "--write-out=json"])).unwrap();
    let watch = Guide(Page::read("docs/guides/undo.md")).block("etcdctl watch");
    terminal.sh(&format!(
        r#"tls='--cacert DIRECTORY/tls/ca.crt --cert DIRECTORY/tls/client.crt --key DIRECTORY/tls/client.key'
           etcdctl() {{ timeout "$seconds" etcdctl $tls "$@" || true; }}
           for seconds in 1 4 16 64; do [ -s revisions ] || ({watch}) >revisions; done"#
    ));
    assert_eq!(terminal.sh("cat revisions").trim(), format!("{}", deleted["header"]["revision"]));
}

#[tag(soak)]
#[test]
fn the_disk_test_prints_the_percentile_that_the_guide_names() {
    let output = Terminal::open(&[]).set("DIRECTORY", ".").run("guides/storage#test-a-disk");
    assert!(
        output
            .split_once("sync percentiles")
            .is_some_and(|(_, rest)| rest.contains("99.00th")),
        "{output}"
    );
}

#[tag(soak)]
#[test]
fn the_credentials_of_a_compromised_host_stop_working() {
    let (hosts, terminal) = start(4);
    terminal.export("ETCDCTL_ENDPOINTS", &hosts.member_on(1).client_url);
    look_up_a_deletion(&hosts, &terminal);
    assert!(terminal.run("guides/hosts#apply-a-manifest").contains("nothing was changed"));
    terminal.sh("cp -rL DIRECTORY/tls old");
    let read = "etcdctl --cacert DIRECTORY/tls/ca.crt --cert old/client.crt --key old/client.key get key";
    terminal.sh(read);
    hosts.switch("cut", &[3]);
    terminal.set("HOST", "host3");
    for command in ["host forget", "host rekey", "rotate-certificates", "rotate-password", "restart --all"] {
        terminal.step("guides/hosts#respond-to-a-compromised-host-or-workstation", command);
    }
    assert_recovered(&hosts);
    terminal.sh(&format!("! {read}"));
}

#[tag(soak)]
#[test]
fn reinstalled_hosts_are_restored_from_a_data_disk() {
    let (hosts, terminal) = start(3);
    let leader = hosts.leader();
    let others: Vec<_> = (1..=3).filter(|host| *host != leader).collect();
    hosts.switch("off", &others);
    terminal.sh("until [[ $(quorate status) = *MajorityDown* ]]; do sleep 1; done");
    terminal.diagnose("QuorateNoLeadingAgent", "MajorityDown");
    hosts.switch("on", &others);
    assert_recovered(&hosts);

    let ca = || hosts.sh(1, "cat /var/lib/quorate/tls/ca.crt");
    let former_ca = ca();
    for host in 1..=3 {
        hosts.sh(host, ": >/etc/rc.local");
        ["off", "on"].iter().for_each(|verb| hosts.switch(verb, &[host]));
        hosts.sh(host, "find /var/lib/quorate -mindepth 1 -maxdepth 1 ! -name members -exec rm -r {} +");
    }
    terminal
        .sh(&format!("ssh {} 'tar -cC {MEMBERS}/*/ data' | tar -x --no-same-owner", hosts.address(leader)));
    terminal
        .set("COPY", "data")
        .step("troubleshooting/disaster-recovery#reinstalled-hosts", "quorate restore");
    assert_recovered(&hosts);
    assert_ne!(ca(), former_ca);

    hosts.etcdctl(&["put", "later", "written"]);
    let (leader, later) = (hosts.leader(), || hosts.etcdctl(&["get", "later", "--print-value-only"]));
    let removed = format!("{MEMBERS}/.removed/{}", hosts.member_on(leader).name);
    terminal.sh("quorate restore --store data");
    assert_recovered(&hosts);
    assert_eq!(later(), "");
    terminal.sh(&format!(
        "rm -r data; ssh {} 'tar -cC {removed} data' | tar -x --no-same-owner",
        hosts.address(leader)
    ));
    terminal.step("guides/hosts#undo-a-restore", "quorate restore");
    assert_recovered(&hosts);
    assert_eq!(later(), "written\n");
}
