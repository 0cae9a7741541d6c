//! Hosts that differ from the admin's machine in their login shell, architecture or Quorate, and uninstallation.

use std::{cell::RefCell, fs};

use quorate_standalone::hosts::{
    admin::{Admin, Installation},
    host_dir::HostDir,
};
use quorate_test::{
    hosts::{Hosts, MEMBERS, assert_refused, etcds, succeeded},
    in_process::runtime,
    tag,
};

const BINARY: &str = "/usr/local/bin/quorate";

/// Uninstalls all hosts, and returns the reported messages.
fn uninstall(hosts: &Hosts) -> String {
    let (dir, reported) = (HostDir::at(&hosts.dir()).unwrap(), RefCell::new(String::new()));
    runtime().block_on(async {
        let named = Admin::open(dir.clone()).unwrap().hosts().await;
        let installation = Installation::inspect(dir, &named).await.unwrap();
        installation
            .uninstall(&|line| reported.borrow_mut().push_str(line))
            .await
            .unwrap();
    });
    reported.into_inner()
}

#[tag(soak)]
#[test]
fn any_login_shell_works_with_and_without_sudo() {
    let hosts = Hosts::bare(3);
    hosts.sh(1, "sed -i '/^root:/s|[^:]*$|/usr/bin/tcsh|' /etc/passwd; echo 'printf welcome' >/root/.cshrc");
    let manifest = hosts.manifest("size: 3", 3);
    let mut text = fs::read_to_string(&manifest).unwrap();
    for (host, shell) in [(2, "fish"), (3, "tcsh")] {
        hosts.sh(
            host,
            &format!(
                "useradd --create-home --shell /usr/bin/{shell} deploy
                 cp -r /root/.ssh /home/deploy
                 chown -R deploy: /home/deploy
                 echo 'deploy ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/deploy"
            ),
        );
        text = text
            .replace(&format!("host{host},"), &format!("host{host}, ssh: deploy@{},", hosts.address(host)));
    }
    fs::write(&manifest, text).unwrap();
    hosts.succeed(&["up", "-f", &manifest, "--etcd", &etcds(), "--timeout", "180"]);
    hosts.wait_healthy();

    assert_eq!(uninstall(&hosts), "");
    for host in 1..=3 {
        // A test host sees this machine's /var, where a running test cluster has its state.
        let left = hosts.sh(
            host,
            "find /usr/local/bin /usr/local/lib /var/lib /var/log /run -maxdepth 1 -name 'quorate*' ! -name quorate-cluster
             grep quorate /etc/passwd /etc/group /etc/rc.local || true
             pgrep -x 'quorate|etcd|agent' || true",
        );
        assert_eq!(left, "", "host{host}");
    }
}

#[tag(soak)]
#[test]
fn other_builds_are_detected_and_uninstalling_keeps_the_users_files() {
    let hosts = Hosts::bare(3);
    // host2 has its own program, boot script and data disk.
    hosts.sh(
        2,
        &format!(
            "echo old >{BINARY}
             printf '#!/bin/sh\\n: mine\\n' >/etc/rc.local
             mkdir -p {MEMBERS}/lost+found"
        ),
    );
    hosts.up("size: 3", 3);
    let up = || hosts.try_up("size: 3", 3, 60);
    let pretend = |version: &str| {
        let script = format!("#!/bin/sh\\necho quorate {version}\\necho commit abc\\n");
        hosts.sh(1, &format!("printf '{script}' >{BINARY}; chmod +x {BINARY}"));
    };
    // The agent keeps running from the moved file.
    hosts.sh(1, &format!("mv {BINARY} /usr/local/bin/moved"));

    hosts.sh(1, "printf '#!/bin/sh\\necho s390x' >/usr/local/bin/uname; chmod +x /usr/local/bin/uname");
    assert_refused(&up(), 1, &format!("install a matching build at {BINARY} on the host"));
    pretend("0.0.1");
    assert_refused(&up(), 0, "so the host keeps Quorate 0.0.1 (commit abc)");
    hosts.sh(1, "rm /usr/local/bin/uname");

    pretend("999.0.0");
    assert_refused(&up(), 1, "host1 has Quorate 999.0.0, which is newer");
    hosts.sh(1, &format!("grep -q 999 {BINARY}; rm {BINARY}"));
    succeeded(up());
    assert!(hosts.sh(1, "quorate version").contains(env!("CARGO_PKG_VERSION")));

    // Test hosts have no systemd, so a script records the calls.
    hosts.sh(
        2,
        "mkdir -p /run/systemd/system /var/lib/quorate/backups
         printf '#!/bin/sh\\necho \"$@\" >>/root/calls' >/usr/local/bin/systemctl
         chmod +x /usr/local/bin/systemctl
         touch /etc/systemd/system/quorate.service /etc/default/quorate /var/lib/quorate/backups/one
         chown -R quorate: /var/lib/quorate/backups
         usermod --append --groups quorate nobody",
    );
    // The data of a member without a record is deleted too.
    hosts.sh(2, &format!("rm {MEMBERS}/*/member.yaml"));
    let left = || {
        hosts.sh(
            2,
            &format!(
                "ls {BINARY} /etc/default/quorate; cat /etc/rc.local; find /var/lib/quorate -user root | sort"
            ),
        )
    };
    let reported = uninstall(&hosts);
    assert!(
        reported.contains(&format!("kept {BINARY}, /var/lib/quorate, /etc/default/quorate on host2")),
        "{reported}"
    );
    let retained = [
        "/etc/default/quorate",
        BINARY,
        "#!/bin/sh\n: mine",
        "/var/lib/quorate",
        "/var/lib/quorate/backups",
        "/var/lib/quorate/backups/one",
        MEMBERS,
        "/var/lib/quorate/members/lost+found",
    ];
    assert_eq!(left(), retained.join("\n"));
    assert_eq!(hosts.sh(2, "cat /root/calls"), "disable --quiet --no-reload --now quorate\ndaemon-reload");
    hosts.sh(2, "[ ! -e /etc/systemd/system/quorate.service ]; rm -r /run/systemd; ! id quorate");
    assert_eq!(
        (uninstall(&hosts), left()),
        (String::new(), retained.join("\n")),
        "a second run changes nothing"
    );

    // The group remains, because it has another member.
    hosts.up("size: 3", 3);
}
