//! The tutorial for hosts, run by an ordinary user on a fourth host.

use quorate_test::{hosts::Hosts, pages::Page, systemd::package, tag};

use super::{ALL, on_all};

const WORKSTATION: usize = 4;

#[tag(soak, systemd_hosts, heavy)]
#[test]
fn the_tutorial_runs_and_uninstalling_leaves_nothing() {
    let hosts = Hosts::with_systemd(WORKSTATION);
    match package() {
        Some(package) => {
            hosts.install(WORKSTATION, &package, "/root/quorate.deb");
            hosts.sh(WORKSTATION, "dpkg --install /root/quorate.deb");
        }
        None => hosts.install(WORKSTATION, &hosts.quorate, "/usr/bin/quorate"),
    }
    hosts.sh(WORKSTATION, &format!("ln -s /opt/etcd/etcd-{}/etcd* /usr/local/bin", hosts.binary.version));
    let as_admin =
        |script: &str| hosts.sh(WORKSTATION, &format!("su --login admin <<'END'\nset -e\n{script}\nEND"));
    let files = || on_all(&hosts, "find /etc/systemd /usr/local /var/lib -name '*quorate*'");
    assert_eq!(files(), ["", "", ""]);

    let (mut export, mut printed) = (String::new(), String::new());
    for block in Page::read("docs/getting-started/hosts.md").blocks() {
        if block.info == "yaml" {
            let own = |text: String, n| text.replace(&format!("10.9.17.20{n}"), &hosts.address(n));
            as_admin(&format!("cat >cluster.yaml <<'YAML'\n{}YAML", ALL.into_iter().fold(block.text, own)));
            continue;
        }
        for command in block.text.lines().filter_map(|line| line.strip_prefix("$ ")) {
            let output = as_admin(&format!("{export}\n{command} </dev/null"));
            if let Some((_, variables)) = output.split_once("the cluster is ready: ") {
                variables.clone_into(&mut export);
            }
            printed += &format!("{output}\n");
        }
    }
    for (text, count) in [("ready 3/3", 1), (" healthy\n", 3), ("\nOK\n", 1)] {
        assert_eq!(printed.matches(text).count(), count, "{text}: {printed}");
    }
    let process = "ps -o user=,unit= -C quorate,etcd | tr -s ' '; systemctl is-system-running";
    for found in on_all(&hosts, process) {
        assert_eq!(found, "quorate quorate.service\nquorate quorate.service\nrunning");
    }
    assert!(hosts.sh(1, "quorate status").contains("ready 3/3"));

    // While a share hangs, each reload of systemd takes 90 seconds.
    let reloads = || hosts.sh(1, r"journalctl --sync; journalctl -b _PID=1 -o cat | grep -c '^Reloading\.'");
    let reloads_before: u32 = reloads().parse().unwrap();

    as_admin("quorate host uninstall -f cluster.yaml --wipe --yes </dev/null");
    assert_eq!(reloads().parse(), Ok(reloads_before + 1));
    assert_eq!(files(), ["", "", ""]);
    let left = "systemctl list-units --all --no-legend 'quorate*'; pgrep -x 'etcd|quorate' || true";
    assert_eq!(on_all(&hosts, left), ["", "", ""]);
}
