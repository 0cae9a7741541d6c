//! The clients of a cluster with server-side TLS work after a total loss, a restore in place and a recovery.

use std::time::Duration;

use quorate_plan::transport::Listen;
use quorate_test::{
    gateway::Gateway,
    kubernetes::namespace::{TestNamespace, secret},
    tag, tree,
    users::app,
};
use serde_json::json;

use crate::{migration::adoption::until, tls::eventually};

const APPLY: [&str; 3] = ["apply", "--filename", "-"];
const LIMIT: Duration = Duration::from_secs(900);
const STORE: &str = "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: store}\n\
                     spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\n";
const SECRETS: [&str; 3] = ["demo-login", "demo-peer-ca", "demo-client-ca"];

/// A cluster that one manifest describes for its first day and for a disaster.
struct Site {
    home: TestNamespace,
    keys: tempfile::TempDir,
    spec: String,
}

impl Site {
    fn start(prefix: &str) -> (Self, Gateway) {
        let (home, keys) = (TestNamespace::new(prefix), tempfile::tempdir().unwrap());
        let (keygen, key) = (tree::tool("age").with_file_name("age-keygen"), keys.path().join("key.txt"));
        let run = |flag| tree::output_text(&tree::run(&keygen, &[flag, key.to_str().unwrap()])).unwrap();
        run("-o");
        let spec = format!(
            "size: 3\nauth: {{mode: Enabled}}\ntls: {{client: {{serverOnly: true}}}}\n\
             backup: {{store: {{claimName: store}}, schedule: 0 0 29 2 *, \
             encryption: {{recipients: [{}], includeCredentials: true}}}}\n\
             bootstrap: {{from: {{store: {{claimName: store}}, optional: true, identity: {{secretName: key}}}}}}",
            run("-y").trim()
        );
        home.kubectl.must(&APPLY, STORE);
        let site = Self { home, keys, spec };
        site.apply();
        site.wait_ready();
        let service = format!("demo.{}.svc", site.home.kubectl.name());
        let gateway = Gateway::new(&secret(&site.home, "app-etcd").unwrap(), &["ca.crt"], Some(service));
        assert!(gateway.can_put(&site.leader(), ("app", &site.password("app-etcd")), "/app/kept"));
        site.home.quorate(&["backup", "demo"]);
        (site, gateway)
    }

    fn apply(&self) {
        self.home.kubectl.must(&APPLY, &app("app", "secret: {}"));
        self.home.apply_spec("demo", &self.spec);
    }

    /// Applies the manifest with `bootstrap.adopt` beside `bootstrap.from`.
    fn apply_with_adopt(&self) {
        self.home.kubectl.must(&APPLY, &app("app", "secret: {}"));
        self.home
            .apply_spec("demo", &self.spec.replace("bootstrap: {", "bootstrap: {adopt: true, "));
    }

    fn store_key(&self) {
        let keys = self.keys.path().to_str().unwrap();
        self.home
            .kubectl
            .must(&["create", "secret", "generic", "key", "--from-file", keys], "");
    }

    /// Deletes everything except the store and the key.
    fn lose(&self) {
        let delete =
            |what: &[&str]| self.home.kubectl.must(&[&["delete", "--ignore-not-found"], what].concat(), "");
        delete(&["etcd,etcdusers,etcdbackups", "--all", "--cascade=foreground"]);
        delete(&["pvc", "--field-selector=metadata.name!=store"]);
        delete(&["secrets", "--field-selector=metadata.name!=key"]);
    }

    fn wait_ready(&self) {
        self.home
            .wait_up_to("demo", "ready", LIMIT, |status| status.is("Ready") && status.is("AuthReady"));
        self.wait_for_user("Granted");
    }

    fn wait_for_user(&self, reason: &str) {
        let get = ["get", "etcduser/app", "--output=jsonpath={.status.conditions[*].reason}"];
        until(reason, || self.home.kubectl.must(&get, ""), |found| found == reason);
    }

    fn leader(&self) -> String {
        format!("{}:2384", self.home.address(&self.home.leader()))
    }

    fn password(&self, name: &str) -> String {
        secret(&self.home, name).unwrap()["password"].clone()
    }

    fn assert_clients_work(&self, gateway: &Gateway, old_token: &str, password: &str) {
        assert_eq!(gateway.put(&self.leader(), old_token, "/app/a"), 401, "the old token is rejected");
        let token = gateway.log_in(&self.leader(), ("app", password));
        // The key is /app/kept.
        let (_, found) =
            gateway.post(&self.leader(), "kv/range", &json!({"key": "L2FwcC9rZXB0"}), token.as_deref());
        assert_eq!(found["count"], "1", "{found}");
    }
}

#[tag(soak)]
#[test]
fn one_manifest_brings_back_the_data_the_cas_and_the_passwords() {
    let (site, gateway) = Site::start("quorate-lost");
    let (home, password) = (&site.home, site.password("app-etcd"));
    let secrets = || SECRETS.map(|name| secret(home, name));
    let (before, token) = (secrets(), gateway.log_in(&site.leader(), ("app", &password)).unwrap());
    let saved = home.kubectl.must(&["get", "secret", "demo-peer-ca", "--output=yaml"], "");
    site.lose();
    site.apply_with_adopt();
    home.wait_up_to("demo", "the missing key is reported", LIMIT, |status| {
        status
            .operation
            .as_ref()
            .is_some_and(|operation| operation.reason.contains("no private key"))
    });
    assert!(secrets() == [None, None, None], "nothing is generated meanwhile");
    site.store_key();
    site.wait_ready();
    assert!(secrets() == before && site.password("app-etcd") == password);
    site.assert_clients_work(&gateway, &token, &password);
    assert!(!home.kubectl.must(&["get", "pods", "--output=name"], "").contains("credentials"));

    // Only the PVCs are left to adopt.
    let names = home.names();
    home.kubectl.must(&["delete", "etcd", "demo", "--cascade=foreground"], "");
    home.kubectl
        .must(&["delete", "secrets", "--selector=quorate.dev/cluster=demo", "--ignore-not-found"], "");
    site.apply_with_adopt();
    home.wait_up_to("demo", "the PVCs are adopted", LIMIT, |status| {
        for member in home.members() {
            assert_eq!(member.spec.transport.peer.listen, Listen::Tls, "no plaintext port may be opened");
        }
        status.is("Ready") && status.is("SpecApplied")
    });
    site.wait_ready();
    assert_eq!(home.names(), names);
    assert!(secrets() == before && gateway.can_put(&site.leader(), ("app", &password), "/app/a"));

    // Secrets that the user has put in place are kept. The saved CA is prepared as the manual says.
    site.lose();
    let patch =
        r#"{"metadata": {"ownerReferences": null, "labels": {"quorate.dev/cluster-uid": "from-backup"}}}"#;
    let patched = home
        .kubectl
        .must(&["patch", "--local", "-f", "-", "--type=merge", "-o", "json", "-p", patch], &saved);
    home.kubectl.must(&["create", "-f", "-"], &patched);
    let own = ["--from-literal=username=quorate-admin", "--from-literal=password=mine"];
    home.kubectl
        .must(&[&["create", "secret", "generic", "demo-login"], &own[..]].concat(), "");
    site.apply();
    site.wait_ready();
    assert!(site.password("demo-login") == "mine" && secrets()[1..] == before[1..]);
    site.assert_clients_work(&gateway, &token, &site.password("app-etcd"));

    // A drill takes the original's credentials neither from the backup nor from the namespace.
    home.quorate(&["backup", "demo"]);
    let production = secrets();
    home.kubectl
        .must(&["delete", "etcd,etcdbackups", "--all", "--cascade=foreground"], "");
    home.kubectl
        .must(&["delete", "pvc", "--field-selector=metadata.name!=store"], "");
    home.kubectl.must(&["delete", "secret", "demo-login"], "");
    home.apply_spec("demo", &site.spec.replace("optional: true", "drill: true"));
    site.wait_ready();
    assert!(secrets().iter().zip(&production).all(|(new, old)| new.is_some() && new != old));
    let restored = home.status("demo").condition("Restored").unwrap().message.clone();
    assert!(restored.contains("must read new credentials; the cluster is a drill"), "{restored}");
}

#[tag(gate, slow)]
#[test]
fn clients_work_after_a_password_change_a_restore_and_a_recovery() {
    let (site, gateway) = Site::start("quorate-relogin");
    let (home, former) = (&site.home, site.password("app-etcd"));
    // The change makes another backup due, so the first one is restored by its time.
    let first = until("the backup is reported", || home.status("demo").backup, Option::is_some)
        .unwrap()
        .time;
    let change = json!({"name": "quorate-admin", "password": "changed"});
    gateway.as_admin(&site.leader(), &site.password("demo-login"), "auth/user/changepw", &change);
    home.kubectl
        .must(&["patch", "secret/demo-login", "-p", r#"{"stringData": {"password": "changed"}}"#], "");
    eventually("the user has a new password", || site.password("app-etcd") != former);
    // The members restart to close the watches of the former passwords.
    site.wait_ready();
    let password = site.password("app-etcd");
    assert!(gateway.can_put(&site.leader(), ("app", &password), "/app/a"));
    let token = gateway.late_token(&site.leader(), "changed", ("app", &password));
    site.store_key();
    let output = home.quorate(&["restore", "demo", "--yes", "--at", &first, "--identity-secret", "key"]);
    assert!(output.contains("another admin password") && output.contains("must log in again"), "{output}");
    site.assert_clients_work(&gateway, &token, &password);

    let (token, survivor) = (gateway.log_in(&site.leader(), ("app", &password)).unwrap(), home.leader());
    home.destroy_members(&Vec::from_iter(home.names().into_iter().filter(|name| *name != survivor)));
    home.wait_up_to("demo", "the loss is reported", LIMIT, |status| {
        status
            .condition("Available")
            .is_some_and(|condition| condition.reason == "MajorityDataLost")
    });
    site.wait_for_user("ClusterNotReady");
    home.quorate(&["recover", "demo", "--yes"]);
    site.assert_clients_work(&gateway, &token, &password);
    site.wait_for_user("Granted");

    let change = json!({"name": "app", "password": "other"});
    gateway.as_admin(&site.leader(), "changed", "auth/user/changepw", &change);
    home.wait_up_to("demo", "the login fails", LIMIT, |status| !status.is("AuthReady"));
    site.wait_for_user("LoginFailed");
}
