//! The manifest of the GitOps guide, and the values of the Helm guide, after every kind of recreation.

use std::{collections::BTreeMap, fs, time::Duration};

use quorate_plan::{status::ClusterStatus, version::DEFAULT_VERSION};
use quorate_test::{
    cloud::Cloud,
    kubernetes::namespace::{TestNamespace, secret},
    pages::Page,
    tag,
    tree::{output_text, run, tool},
};
use serde_json::json;

use crate::{
    backups::s3,
    migration::adoption::{self, etcdctl, until},
    storage::volume_dir,
};

const APPLY: [&str; 3] = ["apply", "--filename", "-"];
const MEMBERS: &str = "--selector=quorate.dev/cluster=demo";
const SERVER_ONLY: &str = "--set=spec.auth.mode=Enabled,spec.tls.client.serverOnly=true";
const CREDENTIALS: [&str; 3] = ["demo-peer-ca", "demo-client-ca", "demo-login"];
const LIMIT: Duration = Duration::from_secs(480);

/// Returns the first block of a page that contains `text`.
fn block(page: &str, text: &str) -> String {
    let blocks = Page::read(page).blocks();
    blocks.into_iter().find(|block| block.text.contains(text)).unwrap().text
}

/// Waits until the cluster is ready, and returns its ID. No recreation may look like an outage.
fn wait_ready(home: &TestNamespace) -> String {
    let elapsed = home.wait_up_to("demo", "the cluster is ready", LIMIT, |status| {
        assert!(!status.is("QuorumLost"), "{status:?}");
        status.is("Ready") && status.is("SpecApplied")
    });
    println!("ready after {elapsed:.1?}");
    home.status("demo").cluster_id.unwrap()
}

/// Waits until `Ready` has a message with `text`, and returns that message. No client may be admitted meanwhile.
fn wait_blocked(home: &TestNamespace, text: &str) -> String {
    let message = |status: &ClusterStatus| status.condition("Ready").map(|ready| ready.message.clone());
    home.wait_up_to("demo", text, LIMIT, |status| {
        assert_eq!(status.cluster_id, None, "{status:?}");
        message(status).is_some_and(|message| message.contains(text))
    });
    message(&home.status("demo")).unwrap()
}

/// Deletes the cluster, and waits until no Pod is left. The Pod of a finished backup goes with its EtcdBackup.
fn delete(home: &TestNamespace) {
    home.kubectl.must(&["delete", "etcdbackups", "--all"], "");
    adoption::delete(home);
}

fn value(home: &TestNamespace) -> String {
    etcdctl(home, &["get", "key", "--print-value-only"])
}

fn put(home: &TestNamespace, value: &str) {
    assert_eq!(etcdctl(home, &["put", "key", value]), "OK");
}

fn member_pvcs(home: &TestNamespace) -> Vec<String> {
    let names = home.kubectl.must(&["get", "pvc", MEMBERS, "--output=name"], "");
    names.lines().map(str::to_owned).collect()
}

/// A namespace with the prerequisites of the GitOps guide.
struct Site {
    home: TestNamespace,
    manifest: String,
    store_secret: String,
    _cloud: Cloud,
    dir: tempfile::TempDir,
}

impl Site {
    fn new(prefix: &str) -> Self {
        let home = TestNamespace::new(prefix);
        let dir = tempfile::tempdir().unwrap();

        let (_cloud, store_secret) = s3(&home, &dir.path().join("buckets"));
        let store_secret = store_secret.replace("name: s3", "name: backup-keys");
        home.kubectl.must(&APPLY, &store_secret);

        let keygen = tool("age").with_file_name("age-keygen");
        let key_file = dir.path().join("key.txt");
        let key = key_file.to_str().unwrap();
        output_text(&run(&keygen, &["-o", key])).unwrap();
        home.kubectl
            .must(&["create", "secret", "generic", "backup-identity", "--from-file", key], "");

        let recipient = output_text(&run(&keygen, &["-y", key])).unwrap();
        let manifest = block("docs/guides/gitops.md", "kind: EtcdCluster")
            .replace("PUBLIC_KEY", recipient.trim())
            .replace("my-bucket", "backups");
        Self { home, manifest, store_secret, _cloud, dir }
    }

    fn apply(&self) {
        self.home.kubectl.must(&APPLY, &self.manifest);
    }

    /// Creates the cluster, and backs it up with `value`. Returns the cluster ID.
    fn create_with(&self, value: &str) -> String {
        self.apply();
        let id = wait_ready(&self.home);
        put(&self.home, value);
        self.home.quorate(&["backup", "demo"]);
        id
    }

    fn client_ca(&self) -> String {
        secret(&self.home, "demo-client").unwrap()["ca.crt"].clone()
    }
}

#[tag(soak, object_store, heavy)]
#[test]
fn the_manifest_returns_from_the_pvcs_or_else_from_the_backups_or_else_is_new() {
    let site = Site::new("quorate-recreate");
    let home = &site.home;
    let id = site.create_with("backed up");
    let ca = site.client_ca();

    // As with `force: true`, the new cluster exists before the objects of the old one are gone.
    put(home, "latest");
    home.kubectl.must(&["replace", "--force", "--filename", "-"], &site.manifest);
    assert_eq!(wait_ready(home), id);
    assert_eq!(value(home), "latest");
    assert_eq!(site.client_ca(), ca);

    // The PVCs are deleted together with the cluster, and the store rejects the credentials.
    home.quorate(&["backup", "demo"]);
    let hold = |finalizers| json!({"metadata": {"finalizers": finalizers}}).to_string();
    let held = &member_pvcs(home)[0];
    home.kubectl
        .must(&["patch", held, "--type=merge", "--patch", &hold(json!(["example.com/hold"]))], "");
    home.kubectl.must(&["delete", "etcd,pvc", "--all", "--wait=false"], "");
    let wrong_key = json!({"stringData": {"AWS_SECRET_ACCESS_KEY": "wrong"}}).to_string();
    home.kubectl.must(&["patch", "secret/backup-keys", "--patch", &wrong_key], "");
    site.apply();
    wait_blocked(home, "s3://backups/etcd");
    home.kubectl.must(&APPLY, &site.store_secret);
    wait_blocked(home, "PVCs of the previous cluster with this name are deleted");
    home.kubectl
        .must(&["patch", held, "--type=merge", "--patch", &hold(json!(null))], "");
    assert_ne!(wait_ready(home), id);
    assert_eq!(value(home), "latest");
    assert_eq!(site.client_ca(), ca);

    delete(home);
    home.kubectl.must(&["delete", "pvc", "--all"], "");
    fs::remove_dir_all(site.dir.path().join("buckets/backups/etcd")).unwrap();
    site.apply();
    wait_ready(home);
    assert_eq!(value(home), "");
}

#[tag(soak, object_store, heavy)]
#[test]
fn pvcs_that_are_older_than_the_backups_are_refused() {
    let site = Site::new("quorate-outdated");
    let home = &site.home;
    site.create_with("older");

    // Without their label, the PVCs are out of sight, as if the next cluster ran at another site.
    let old_pvcs = member_pvcs(home);
    let label = |label| {
        old_pvcs
            .iter()
            .for_each(|pvc| _ = home.kubectl.must(&["label", pvc, label], ""))
    };
    delete(home);
    label("quorate.dev/cluster-");
    site.create_with("newer");
    delete(home);
    home.kubectl.must(&["delete", "pvc", MEMBERS], "");
    label("quorate.dev/cluster=demo");

    site.apply();
    wait_blocked(home, "but its backups reach revision");

    // The PVCs remember the refusal, so the next cluster does not even start them.
    delete(home);
    site.apply();
    let message = wait_blocked(home, "but its backups reach revision");
    assert!(home.members().is_empty());

    let command: Vec<_> = message.split('`').nth(1).unwrap().split(' ').skip(1).collect();
    home.kubectl.must(&command, "");
    wait_ready(home);
    assert_eq!(value(home), "newer");
}

#[tag(soak, object_store, heavy)]
#[test]
fn too_few_pvcs_with_data_are_refused_until_one_is_chosen() {
    let site = Site::new("quorate-minority");
    let home = &site.home;
    site.create_with("kept");
    let names = home.names();
    let [kept, first, second] = names.as_slice() else {
        panic!("{names:?}")
    };

    delete(home);
    for name in [first, second] {
        fs::remove_dir_all(volume_dir(home, name).join("data")).unwrap();
    }
    site.apply();
    wait_blocked(home, &format!("too few PVCs of the previous cluster hold data to form a quorum ({kept})"));

    home.kubectl.must(&["delete", "pvc,etcdmembers", first, second], "");
    home.kubectl.must(&["delete", "etcdmember", kept], "");
    wait_ready(home);
    assert_eq!(value(home), "kept");
    assert!(home.names().contains(kept));
}

/// The release `demo` with the values of the Helm guide, for clients that have only a password.
struct Release {
    home: TestNamespace,
    values: tempfile::NamedTempFile,
}

impl Release {
    fn new(prefix: &str) -> Self {
        let values = tempfile::NamedTempFile::new().unwrap();
        fs::write(&values, block("docs/guides/helm.md", "bootstrap: {adopt: true")).unwrap();
        Self { home: TestNamespace::new(prefix), values }
    }

    fn helm(&self, arguments: &[&str]) {
        let namespace = ["--namespace", self.home.kubectl.name()];
        output_text(&run(&tool("helm"), &[arguments, &namespace].concat())).unwrap();
    }

    fn install(&self, more: &[&str]) {
        let values = self.values.path().to_str().unwrap();
        self.helm(&[&["install", "demo", "charts/etcd-cluster", "--values", values], more].concat());
    }

    fn uninstall(&self) {
        self.helm(&["uninstall", "demo", "--wait"]);
    }
}

#[tag(gate, slow)]
#[test]
fn a_release_returns_from_the_pvcs_or_else_from_the_backups_or_else_is_new() {
    let release = Release::new("quorate-reinstall");
    let home = &release.home;
    let install = || {
        release.install(&[SERVER_ONLY]);
        wait_ready(home)
    };
    let as_admin = |arguments: &[&str]| {
        let login = format!("--user=quorate-admin:{}", secret(home, "demo-login").unwrap()["password"]);
        etcdctl(home, &[&[login.as_str()], arguments].concat())
    };

    let id = install();
    assert!(home.events().iter().all(|event| !event.contains("the only member")), "{:?}", home.events());
    assert_eq!(as_admin(&["put", "key", "kept"]), "OK");

    release.uninstall();
    assert_eq!(install(), id);
    assert_eq!(as_admin(&["get", "key", "--print-value-only"]), "kept");
    home.quorate(&["backup", "demo"]);

    // The backups have no credentials, so these Secrets are the only copy.
    let credentials = || CREDENTIALS.map(|name| secret(home, name).unwrap());
    let former = credentials();
    release.uninstall();
    home.kubectl.must(&["delete", "pvc", MEMBERS], "");
    assert_ne!(install(), id);
    assert_eq!(as_admin(&["get", "key", "--print-value-only"]), "kept");
    assert!(credentials() == former, "clients must keep their credentials");
    let restored = home.status("demo").condition("Restored").unwrap().message.clone();
    assert!(
        restored.contains("keep their credentials; the cluster is the original's successor"),
        "{restored}"
    );

    // Earlier releases did not label the Secret with the password.
    release.uninstall();
    home.kubectl.must(&["delete", "pvc", MEMBERS], "");
    home.kubectl
        .must(&["label", "secret/demo-login", "quorate.dev/cluster-", "quorate.dev/cluster-uid-"], "");
    release.install(&[SERVER_ONLY, "--set=spec.bootstrap=null"]);
    wait_ready(home);
    assert_eq!(as_admin(&["get", "key", "--print-value-only"]), "");
    assert!(
        credentials().iter().zip(&former).all(|(new, old)| new != old),
        "an empty cluster inherits nothing"
    );
    assert_set_aside(home, &former);
}

/// Asserts that each of [`CREDENTIALS`] has a copy with these entries, and that an Event names that copy.
fn assert_set_aside(home: &TestNamespace, entries: &[BTreeMap<String, String>]) {
    let selector = "--selector=quorate.dev/former-data-of=demo";
    let copies = home
        .kubectl
        .must(&["get", "secrets", selector, "--output=jsonpath={.items[*].metadata.name}"], "");

    for (name, entries) in CREDENTIALS.iter().zip(entries) {
        let prefix = format!("{name}-former-");
        let copy = copies.split_whitespace().find(|copy| copy.starts_with(&prefix)).expect(name);
        assert!(secret(home, copy).as_ref() == Some(entries), "{copy}");
        until(
            "an Event names the copy",
            || home.events(),
            |events| events.iter().any(|event| event.contains(copy)),
        );
    }
}

#[tag(soak, heavy)]
#[test]
fn a_failed_installation_is_not_in_the_way_of_the_next_one() {
    let release = Release::new("quorate-retry");
    let home = &release.home;

    // No member starts, so the PVCs go with the cluster. Without a version, a Pod would first have to read the backup's.
    let version = format!("--set=spec.version={DEFAULT_VERSION}");
    for bootstrap in ["--set=spec.bootstrap=null", "--set=spec.bootstrap.adopt=true"] {
        release.install(&[bootstrap, &version, "--set=spec.podTemplate.spec.nodeSelector.pool=none"]);
        until("a member has a PVC", || member_pvcs(home), |pvcs| !pvcs.is_empty());
        release.uninstall();
        until("the PVCs are deleted", || member_pvcs(home), Vec::is_empty);
    }

    // Only the first member finds a node. It serves, so its PVC is kept, and so are the empty ones of the others.
    let alone = json!({"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [
        {"topologyKey": "kubernetes.io/os", "labelSelector": {"matchLabels": {"quorate.dev/cluster": "demo"}}},
    ]}});
    release.install(&[&format!("--set-json=spec.podTemplate.spec.affinity={alone}")]);
    home.wait_up_to("demo", "the first member serves", LIMIT, |status| {
        status.is("Available") && member_pvcs(home).len() == 3
    });
    let put = ["exec", &home.leader(), "--container=etcd", "--", "etcdctl", "put", "key", "kept"];
    home.kubectl.must(&put, "");
    release.uninstall();

    release.install(&[]);
    wait_ready(home);
    assert_eq!(value(home), "kept");
}
