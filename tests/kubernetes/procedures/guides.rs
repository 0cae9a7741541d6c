//! Runs the guides as they are printed, in the order of a user's first month.

use std::fs;

use etcd_client::Client;
use quorate_plan::version::Minor;
use quorate_test::{
    clients::credentials,
    etcd::binary,
    guide::Guide,
    kubectl::TIMEOUT_FLAG,
    kubernetes::{
        clients::fetch_for_cluster,
        namespace::{TestNamespace, secret},
        reader::Reader,
    },
    load::connect_with,
    tag,
    up::Up,
};
use quorate_util::yaml;
use serde_json::{Value, json};

use crate::migration::adoption::until;

const SCHEDULE: &str = "guides/backup#schedule-backups";
const IN_PLACE: &str = "guides/restore#restore-in-place-to-a-point-in-time";
const COPY: &str = "guides/restore#restore-into-a-new-cluster";

#[tag(soak, object_store, alone)]
#[test]
fn a_namespace_administrator_follows_the_guides_for_a_month() {
    let reader = Reader::new("quorate-month");
    install(&reader);
    reader.page("users", users);
    reader.page("backup", backup);
    reader.page("signed tokens", |reader| {
        reader.sees("guides/users#keep-logins-valid-across-restarts", "created");
    });
    reader.page("cilium", cilium);
    reader.page("gitops", |reader| {
        reader
            .terminal
            .set("argocd", reader.home.kubectl.name())
            .sh("kubectl create configmap argocd-cm -n argocd");
        reader.sees("guides/gitops#argo-cd", "patched");
    });
    reader.page("configure", configure);
    reader.page("undo", undo);
    reader.page("restore in place", restore_in_place);
    reader.page("restore into a new cluster", restore_a_copy);
    reader.page("encrypt-backups", encrypt);
    reader.page("other-site", |reader| {
        reader.export_store_settings();
        reader.terminal.set("my-replica", "my-bucket").run("guides/other-site#prepare");
    });
    reader.page("replace", |reader| {
        reader.terminal.set("MEMBER", &reader.home.follower());
        reader.sees("guides/members#restart-one-member", "3 of 3");
        reader.sees("guides/members#replace-a-member", "3 of 3");
    });
    reader.page("upgrade", |reader| {
        reader.sees("guides/upgrade#upgrade-or-downgrade-etcd", "patched");
        reader.home.wait_applied();
    });
    reader.page("scale", |reader| reader.sees("guides/members#scale-a-cluster", "5 of 5"));
    reader.page("export", |reader| reader.sees("guides/migrate#migrate-away-from-quorate", "steps.sh"));
    reader.page("teams", |reader| {
        reader.sees("guides/teams#protect-clusters-from-deletion", "labeled");
        reader
            .terminal
            .sh("kubectl label -n etcd-demo etcdcluster demo quorate.dev/protected-");
    });
    reader.page("tls", |reader| reader.sees("guides/tls#rotate-the-cas", "requested a CA rotation"));
    reader.page("delete", delete);
    reader.page("encrypt-backups after a loss", |reader| {
        reader.terminal.sh(
            "kubectl delete -n etcd-demo secret demo-peer-ca demo-client-ca demo-login --ignore-not-found",
        );
        reader.export_store_settings();
        reader.sees("guides/restore#take-the-credentials-from-the-backup", "demo-client-ca created");
    });
}

#[tag(soak, object_store, alone)]
#[test]
fn the_cluster_of_the_tutorial_gets_a_client_and_a_rehearsal_of_an_encrypted_restore() {
    let reader = Reader::new("quorate-first-day");
    let terminal = &reader.terminal;
    terminal.sh("kubectl apply -n etcd-demo -f examples/demo.yaml");
    reader.home.wait_ready("demo", 3);

    reader.sees("guides/connect#create-a-user", "condition met");
    reader.sees("guides/connect#from-inside-kubernetes", "OK");

    terminal.step(SCHEDULE, "kubectl create secret");
    let key = terminal.sh("age-keygen -o key.txt 2>/dev/null; age-keygen -y key.txt");
    let mut edit: Value = yaml::from_str(&terminal.code(SCHEDULE, "spec:")).unwrap();
    edit["spec"]["backup"]["encryption"] = json!({"recipients": [key.trim()], "includeCredentials": true});
    reader
        .home
        .kubectl
        .must(&["patch", "etcdcluster/demo", "--type=merge", "--patch", &edit.to_string()], "");
    reader.home.wait_applied();
    terminal.step(SCHEDULE, "quorate backup");

    fs::write(terminal.path("copy.yaml"), terminal.code(COPY, "spec:").replace("# identity", "identity"))
        .unwrap();
    terminal.run("guides/restore#restore-an-encrypted-backup");
    terminal.sh("quorate restore demo -n etcd-demo --identity-secret backup-identity --dry-run");
    reader.sees(COPY, "condition met");

    let usage = terminal.sh("quorate usage copy -n etcd-demo --sample 0");
    assert!(usage.contains("/app/"), "{usage}");
    assert_eq!(read_as_administrator(&reader.home, "copy", "/app/greeting"), "hello");
}

/// Returns the value of a key. With authentication enabled, the etcdctl in a member's Pod may not read it.
fn read_as_administrator(home: &TestNamespace, cluster: &str, key: &str) -> String {
    let files = tempfile::tempdir().unwrap();
    fetch_for_cluster(home, cluster, files.path());

    let leader = home.status(cluster).leader.expect("a leader");
    let url = format!("https://{}:2384", home.address(&leader));
    let mut client = home.wait_for(connect_with(&url, files.path())).unwrap();

    let response = home.wait_for(client.get(key, None)).unwrap();
    let pair = response.kvs().first().expect("the key exists");
    pair.value_str().unwrap().to_owned()
}

fn install(reader: &Reader) {
    const INSTALL: &str = "guides/helm#install-a-cluster";
    let terminal = &reader.terminal;
    terminal.step(SCHEDULE, "kubectl create secret");
    reader.save(INSTALL, "values.yaml");
    assert!(terminal.paste_notes(&terminal.run(INSTALL)).contains("condition met"));
}

fn users(reader: &Reader) {
    const ADD: &str = "guides/users#add-a-user";
    reader.save(ADD, "billing.yaml");
    reader.sees(ADD, "billing created");
    reader.sees("guides/users#enable-authentication", "patched");
    until("the user has its Secret", || secret(&reader.home, "billing-etcd").is_some(), |found| *found);
}

fn backup(reader: &Reader) {
    const KEEP: &str = "guides/backup#keep-a-backup";
    reader.edit(SCHEDULE);
    reader.terminal.step(SCHEDULE, "quorate backup");
    wait_for_backups(reader);
    reader.sees("guides/backup#list-backups", "restorable");
    reader.sees(KEEP, "is kept");
    reader.terminal.set("TIME", "latest").step(KEEP, "backup release");
}

/// Local mode stands for the hosts, because its cluster directory has the same files for users.
fn cilium(Reader { home, terminal, .. }: &Reader) {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let user = Guide::read("other-applications").block("{name: cilium}");
    up.apply("auth: {mode: Disabled}", &format!("---\n{user}"));
    up.run();
    up.wait_ready(3);
    let files = ["etcd-client-ca.crt", "etcd-client.crt", "etcd-client.key"];
    let dir = credentials(&up, "cilium");
    until("the user has its files", || files.iter().all(|name| dir.join(name).exists()), |found| *found);
    let code = terminal
        .set("kube-system", home.kubectl.name())
        .code("clients/other-applications#cilium", "kubectl create");
    terminal.sh(&format!("(cd '{}'\n{code})", up.dir().display()));
    assert_eq!(secret(home, "cilium-etcd-secrets").unwrap().len(), files.len());
}

fn configure(reader: &Reader) {
    const CHANGE: &str = "guides/configure#change-an-etcd-option";
    let before = reader.home.pod_uids();
    reader.edit(CHANGE);
    reader.terminal.run(CHANGE);
    assert!(reader.home.pod_uids().iter().all(|uid| !before.contains(uid)), "the wait ended early");
}

fn undo(reader: &Reader) {
    const UNDO: &str = "guides/undo#restore-a-prefix";
    let good = put(reader, "good");
    put(reader, "mistake");
    // tests/hosts/backups/procedures.rs runs the watch.
    reader
        .terminal
        .set("GOOD_REVISION", &good.to_string())
        .code(UNDO, "etcdctl watch");
    reader.terminal.step(UNDO, "$ quorate diff");
    reader.terminal.step(UNDO, "$ quorate restore");
    assert_eq!(get(reader), "good");
}

fn restore_in_place(reader: &Reader) {
    let terminal = &reader.terminal;
    put_and_record(reader, "good");
    terminal.set("TIME", terminal.sh("sleep 1; date -u +%FT%TZ; sleep 1").trim());
    put_and_record(reader, "mistake");
    terminal.step(IN_PLACE, "--dry-run");
    assert_eq!(get(reader), "mistake");
    terminal.step(IN_PLACE, "$ quorate restore");
    wait_for_backups(reader);
    assert_eq!(get(reader), "good");
}

fn restore_a_copy(reader: &Reader) {
    reader.save(COPY, "copy.yaml");
    reader.sees(COPY, "condition met");
    reader
        .terminal
        .sh("kubectl delete -n etcd-demo etcdcluster copy --cascade=foreground");
    reader
        .terminal
        .sh("kubectl delete -n etcd-demo pvc -l quorate.dev/cluster=copy");
}

fn encrypt(reader: &Reader) {
    const TURN_ON: &str = "guides/backup#encrypt-and-compress-backups";
    const SAMPLE: &str = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
    let terminal = &reader.terminal;
    terminal.set("PUBLIC_KEY", terminal.step(TURN_ON, "age-keygen").lines().last().unwrap());
    reader.edit(TURN_ON);
    reader.home.wait_applied();
    terminal.step(TURN_ON, "quorate backup demo");
    reader.export_store_settings();
    terminal.step(TURN_ON, "backup verify");
    terminal.sh("find buckets -name snapshot.db.zst.age -exec cp {} . ';' -quit");
    terminal.run("guides/restore#restore-without-quorate");

    let add =
        format!(r#"[{{"op": "add", "path": "/spec/backup/encryption/recipients/-", "value": "{SAMPLE}"}}]"#);
    reader
        .home
        .kubectl
        .must(&["patch", "etcdcluster/demo", "--type=json", "--patch", &add], "");
    reader.home.wait("demo", "the sample key is reported", |status| {
        status
            .condition("SpecApplied")
            .is_some_and(|found| found.is_true() && found.message.contains("sample key"))
    });
}

fn delete(reader: &Reader) {
    let former = reader
        .terminal
        .sh("kubectl get -n etcd-demo pvc -l quorate.dev/former-data-of=demo -o name");
    assert_eq!(former.lines().count(), 3, "{former}");
    reader.terminal.run("guides/delete#delete-a-cluster");
    assert_eq!(reader.home.pvcs(), [""; 0]);
    // This step of the restore was put off, so that the deletion had to find its PVCs.
    reader.terminal.step(IN_PLACE, "kubectl delete pvc");
}

fn wait_for_backups(reader: &Reader) {
    reader.home.wait_applied();
    reader
        .home
        .wait("demo", "backups work", |status| status.is("BackedUp") && status.is("Recording"));
}

fn client(Reader { home, terminal, .. }: &Reader) -> Client {
    for (name, text) in secret(home, "demo-client").unwrap() {
        fs::write(terminal.path(&name.replace("tls.", "client.")), text).unwrap();
    }
    fs::write(terminal.path("name"), format!("demo.{}.svc", home.kubectl.name())).unwrap();
    let url = format!("https://{}:2384", home.address(&home.leader()));
    home.wait_for(connect_with(&url, &terminal.path(""))).unwrap()
}

fn put(reader: &Reader, value: &str) -> i64 {
    reader
        .home
        .wait_for(client(reader).put("/app/key", value, None))
        .unwrap()
        .header()
        .unwrap()
        .revision()
}

fn put_and_record(reader: &Reader, value: &str) {
    let revision = put(reader, value);
    let list = "env $(grep ^AWS_ s3.env) quorate backup list --store s3://my-bucket/etcd";
    reader
        .terminal
        .sh(&format!("until [[ $({list}) = *'-{revision} '* ]]; do sleep 2; done"));
}

fn get(reader: &Reader) -> String {
    let found = reader.home.wait_for(client(reader).get("/app/key", None)).unwrap();
    found.kvs().iter().map(|pair| pair.value_str().unwrap()).collect()
}

/// An etcd that advertises an address which this machine reaches too.
const SOURCE: &str = "
apiVersion: v1
kind: Pod
metadata: {name: old}
spec:
  restartPolicy: Never
  securityContext: {runAsNonRoot: true, runAsUser: 1001, seccompProfile: {type: RuntimeDefault}}
  volumes: [{name: data, emptyDir: {}}]
  containers:
  - name: etcd
    image: quay.io/coreos/etcd:v3.6.18
    command:
    - etcd
    - --name=old
    - --data-dir=/data/etcd
    - --initial-cluster=old=http://$(IP):2380
    - --initial-advertise-peer-urls=http://$(IP):2380
    - --advertise-client-urls=http://$(IP):2379
    - --listen-peer-urls=http://0.0.0.0:2380
    - --listen-client-urls=http://0.0.0.0:2379
    env: [{name: IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}]
    resources: {requests: {cpu: 100m}}
    readinessProbe: {httpGet: {path: /readyz, port: 2379}, periodSeconds: 2, timeoutSeconds: 3}
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    volumeMounts: [{name: data, mountPath: /data}]
";

#[tag(soak, object_store, alone)]
#[test]
fn a_namespace_administrator_follows_the_migration_guide() {
    const MIGRATE: &str = "guides/migrate#migrate-a-running-cluster";
    let reader = Reader::new("quorate-migrate");
    reader.home.kubectl.must(&["apply", "--filename", "-"], SOURCE);
    reader
        .home
        .kubectl
        .must(&["wait", "pod/old", "--for=condition=Ready", TIMEOUT_FLAG], "");
    reader
        .terminal
        .set("SOURCE_URL", &format!("http://{}:2379", reader.home.address("old")));
    reader.save(MIGRATE, "demo.yaml");
    reader.sees(MIGRATE, "3 of 3");
}
