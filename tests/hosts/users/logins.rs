//! Password logins on hosts.

use std::fs;

use quorate_test::{
    clients::SERVER_ONLY,
    gateway::{Gateway, user_files},
    hosts::{Hosts, succeeded},
    tag,
    users::app,
};

#[tag(gate, slow)]
#[test]
fn every_host_gets_the_password_and_etcd_never_stores_it() {
    let hosts = Hosts::prepare(3);
    let secret = hosts.dir().with_file_name("secret.txt");
    let user =
        app("app", &format!("password: {{file: {}}}, secret: {{keys: {{password: pw}}}}", secret.display()));
    let apply = |spec: &str, password: &str| {
        fs::write(&secret, password).unwrap();
        succeeded(
            hosts.apply(&hosts.edited_manifest(&format!("size: 3, {spec}"), 3, |text| text + &user), &[]),
        )
    };
    let log_in = |password: &str, flags: &str| {
        let script = format!(
            r#"cd /var/lib/quorate/users/app && [ "$(cat pw)" = {password} ] && curl -sf --noproxy '*' --cacert ca.crt {flags} \
               -d '{{"name": "app", "password": "{password}"}}' "https://$(cut -d, -f1 hosts)/v3/auth/authenticate""#
        );
        (1..=3).for_each(|host| hosts.wait_on(host, &script));
    };
    apply("auth: {mode: Enabled}", "first-password");
    log_in("first-password", "--cert tls.crt --key tls.key");
    hosts.sh(1, "! grep -rl first-password /var/lib/quorate /var/log/quorate.log --exclude-dir=users");

    let output = apply(SERVER_ONLY, "second-password");
    assert!(
        output.contains("user app: password")
            && output.contains("ETCDCTL_USER=")
            && !output.contains("second"),
        "{output}"
    );
    log_in("second-password", "");
    assert!(!apply(SERVER_ONLY, "second-password").contains("user app"), "the same manifest changes nothing");

    let store = hosts.dir().join("store").display().to_string();
    hosts.succeed(&["backup", "--to", &store, "--skip-verification"]);
    let before = hosts
        .wait("the cluster ID is known", |status| status.cluster_id.is_some())
        .cluster_id;
    let gateway = Gateway::new(&user_files(&hosts.dir().join("tls")), &["ca.crt"], None);
    let admin = fs::read_to_string(hosts.dir().join("login/password")).unwrap();
    let login = ("app", "second-password");
    let leader = || hosts.member_on(hosts.leader()).client_url.replace("https://", "");
    let assert_clients_work = |token: &str| {
        assert_eq!(gateway.put(&leader(), token, "/app/a"), 401, "the old token is rejected");
        assert!(gateway.can_put(&leader(), login, "/app/a"));
    };
    let token = gateway.late_token(&leader(), &admin, login);
    hosts.succeed(&["restore", "--from", &store, "--yes"]);
    assert_clients_work(&token);
    hosts.wait("the restore", |status| status.cluster_id != before && status.is("Ready"));
    log_in("second-password", "");

    // Without the other hosts, the recovered cluster keeps its single member.
    let (token, survivor) = (gateway.log_in(&leader(), login).unwrap(), hosts.leader());
    hosts.switch("off", &Vec::from_iter((1..=3).filter(|host| *host != survivor)));
    hosts.sh(survivor, "quorate recover --yes");
    assert_clients_work(&token);
}
