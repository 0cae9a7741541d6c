//! The administrator test's fixed sequences of access, on Kubernetes. A drill runs in another namespace.

use std::{fs, rc::Rc};

use quorate_test::{
    bucket::Bucket,
    cloud::settings,
    kubectl::TIMEOUT_FLAG,
    kubernetes::namespace::{TestNamespace, secret},
    scenario::{
        Platform,
        access::{
            Backup, Manifest, Origin, Site,
            actions::{Spec, Tls, USERS},
            play,
            sequences::{
                DRILL, ENABLE_AUTHENTICATION, RESTORE_BESIDE_LEFTOVERS, REVOKE_AND_RESTORE, START_EMPTY,
            },
            succeed,
        },
        client::Files,
        isolation::{kubernetes::APPLY, stores::UsesBucket},
    },
    tag,
};
use serde_json::{Value, json};

#[tag(gate, go_tools, slow)]
#[test]
fn authentication_ends_watches_and_only_a_successor_inherits_credentials() {
    let actions = [ENABLE_AUTHENTICATION, RESTORE_BESIDE_LEFTOVERS, START_EMPTY, DRILL].concat();
    play(Namespace::prepare(), Spec::new(Tls::Mutual, false), &actions);
}

#[tag(soak, go_tools)]
#[test]
fn revoked_access_ends_and_no_restore_brings_it_back() {
    play(Namespace::prepare(), Spec::new(Tls::Mutual, true), REVOKE_AND_RESTORE);
}

struct Namespace {
    home: TestNamespace,
    /// The Secret `s3` has the settings of this bucket, which production and the drill share.
    bucket: Rc<Bucket>,
    /// The field `bootstrap` of the current cluster, which stays in its manifest.
    bootstrap: Option<String>,
}

impl Namespace {
    fn prepare() -> Self {
        let home = TestNamespace::new("quorate-access");
        let bucket = Bucket::start_at(home.own_address(), |_, _| None);
        Self::new(home, Rc::new(bucket))
    }

    fn new(mut home: TestNamespace, bucket: Rc<Bucket>) -> Self {
        home.use_settings(settings(&bucket.url));
        Self { home, bucket, bootstrap: None }
    }

    fn apply_secret(&self, name: &str, data: &Value) {
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data});
        self.home.kubectl.must(&APPLY, &secret.to_string());
    }

    /// Stores the private key of a backup in the Secret `identity`.
    fn store_key(&self, backup: &Backup) {
        self.apply_secret("identity", &json!({"key.txt": fs::read_to_string(&backup.key_file).unwrap()}));
    }

    fn bootstrap_from(&self, backup: &Backup, is_drill: bool) -> String {
        self.store_key(backup);
        let store = json!({"url": backup.store, "secretName": "s3"});
        let from = json!({"store": store, "identity": {"secretName": "identity"}, "drill": is_drill});
        format!("bootstrap: {{from: {from}}}")
    }
}

impl Site for Namespace {
    const DELETION_KEEPS_CAS: bool = true;

    fn platform(&self) -> &dyn Platform {
        &self.home
    }

    fn another(&self) -> Self {
        Self::new(TestNamespace::new("quorate-access-drill"), Rc::clone(&self.bucket))
    }

    fn scheduled_store(&self) -> Value {
        json!({"url": "s3://backups/scheduled", "secretName": "s3"})
    }

    fn store_password(&self, text: &str) -> Value {
        self.apply_secret(text, &json!({"password": text}));
        json!({"secretName": text})
    }

    fn user_files(&self, user: &str) -> Files {
        secret(&self.home, &format!("{user}-etcd")).unwrap_or_default()
    }

    fn create(&mut self, manifest: &Manifest, origin: Origin<'_>) {
        self.bootstrap = match origin {
            Origin::Empty => None,
            Origin::Successor(backup) => Some(self.bootstrap_from(backup, false)),
            Origin::Drill(backup) => Some(self.bootstrap_from(backup, true)),
        };
        self.apply(manifest);
    }

    /// The users come first, so that a status of the cluster's new generation includes them.
    fn apply(&self, manifest: &Manifest) {
        for name in USERS {
            match manifest.users.get(name) {
                Some(document) => self.home.kubectl.must(&APPLY, document),
                None => self.home.kubectl.must(&["delete", "etcduser", name, "--ignore-not-found"], ""),
            };
        }

        let mut fields = manifest.fields.clone();
        fields.extend(self.bootstrap.clone());
        self.home.apply("demo", &format!("size: 3\n{}", fields.join("\n")));
    }

    fn change_admin_password(&self, password: &str, set_in_etcd: impl FnOnce()) {
        set_in_etcd();
        let patch = json!({"stringData": {"password": password}}).to_string();
        self.home.kubectl.must(&["patch", "secret/demo-login", "--patch", &patch], "");
    }

    fn back_up(&self, name: &str) -> String {
        let store = format!("s3://backups/{name}");
        succeed(&self.home, &["backup", "demo", "--skip-verification", "--store", &store, "--secret=s3"]);
        store
    }

    fn restore_in_place(&self, backup: &Backup) {
        self.store_key(backup);
        let source = ["--store", &backup.store, "--secret=s3", "--identity-secret=identity"];
        succeed(&self.home, &[&["restore", "demo", "--yes"][..], &source].concat());
    }

    /// Keeps all Secrets of the cluster, so that the next cluster finds every leftover.
    fn delete(&mut self) {
        for kinds in ["etcdclusters,etcdusers,etcdbackups", "pvc"] {
            self.home
                .kubectl
                .must(&["delete", kinds, "--all", "--cascade=foreground", TIMEOUT_FLAG], "");
        }
    }
}
