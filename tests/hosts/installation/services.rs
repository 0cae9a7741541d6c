//! What other users of a host can do: a service reads its credentials, and root takes a backup.

use quorate_test::{
    hosts::{Hosts, succeeded},
    tag, users,
};

const SHARED: &str = "/var/lib/quorate-users";

#[tag(soak)]
#[test]
fn a_service_reads_only_its_own_credentials_and_learns_of_their_renewal() {
    let hosts = Hosts::prepare(3);
    hosts.sh(1, r#"groupadd app; mkdir -p /etc/quorate/hooks; chmod 755 /etc/quorate /etc/quorate/hooks; cd /etc/quorate/hooks
        printf '#!/bin/sh\ncat "$1/tls.crt" >/tmp/$(basename "$0").crt\n' | tee user0 >user1
        chmod 755 user0; chmod 777 user1"#);
    let apply = |groups: &str| {
        let manifest =
            hosts.edited_manifest("size: 3, auth: {mode: Enabled}, tls: {rotationWindow: 1s}", 3, |text| {
                format!("{text}credentialGroups: {{{groups}}}\n{}", users::many(2))
            });
        hosts.apply(&manifest, &[])
    };
    let output = apply("user0: app");
    assert!(String::from_utf8_lossy(&output.stderr).contains("host2 has no group app"));
    succeeded(output);
    let read =
        |group: &str, path: &str| format!("setpriv --reuid nobody --regid {group} --clear-groups cat {path}");
    let (key, notified) =
        (format!("{SHARED}/user0/tls.key"), format!("cmp /tmp/user0.crt {SHARED}/user0/tls.crt"));
    hosts.wait_on(1, &format!("{} && {notified}", read("app", &key)));
    for (group, path) in [("nogroup", &*key), ("app", "/var/lib/quorate/users/user1/tls.key")] {
        hosts.sh(1, &format!("! {}", read(group, path)));
    }
    hosts.wait_on(
        1,
        "grep -q 'hooks/user1 must belong to root' /var/log/quorate.log && [ ! -e /tmp/user1.crt ]",
    );

    hosts.sh(1, "quorate backup --to /var/lib/quorate/store/new");
    assert_eq!(hosts.sh(1, "find /var/lib/quorate/store ! -user quorate"), "", "the agent can use the store");

    let before = hosts.sh(1, &read("app", &key));
    hosts.succeed(&["rotate-certificates"]);
    hosts.wait_for_message("Drop: ");
    hosts.wait_on(1, &notified);
    assert_ne!(hosts.sh(1, &read("app", &key)), before);

    let with_new_user =
        hosts.edited_manifest("size: 3, auth: {mode: Enabled}, tls: {rotationWindow: 1s}", 3, |text| {
            format!("{text}credentialGroups: {{user2: app}}\n{}", users::many(3))
        });
    succeeded(hosts.apply(&with_new_user, &[]));
    // The files exist as soon as `up` returns.
    hosts.sh(1, &read("app", &format!("{SHARED}/user2/hosts")));

    succeeded(apply(""));
    hosts.sh(1, &format!("[ ! -e {SHARED} ]"));
}
