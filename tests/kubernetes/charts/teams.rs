//! The roles and the deletion protection of the operator's chart, from the view of a team's namespace.

use std::fs;

use quorate_test::{
    kubectl::{CommandOutput, Namespace, TIMEOUT_FLAG},
    kubernetes::namespace::TestNamespace,
    tag,
};
use quorate_util::yaml;
use serde_json::{Value, json};

use super::operator_chart::release::{self, Release};
use crate::migration::adoption::until;

const DEMO: &str = include_str!("../../../examples/demo.yaml");

/// A namespace with one ServiceAccount for each built-in role, named after it.
struct Team {
    home: TestNamespace,
    kubeconfigs: tempfile::TempDir,
}

impl Team {
    fn new() -> Self {
        let team =
            Self { home: TestNamespace::new("quorate-team"), kubeconfigs: tempfile::tempdir().unwrap() };
        let must = |line: &str| team.home.kubectl.must(&Vec::from_iter(line.split(' ')), "");
        let mut config: Value =
            serde_json::from_str(&must("config view --minify --flatten -o=json")).unwrap();
        for role in ["view", "edit", "admin"] {
            let account = format!("{}:{role}", team.home.kubectl.name());
            must(&format!("create serviceaccount {role}"));
            must(&format!("create rolebinding {role} --clusterrole={role} --serviceaccount={account}"));
            config["users"][0]["user"] = json!({"token": must(&format!("create token {role}")).trim()});
            fs::write(team.kubeconfigs.path().join(role), config.to_string()).unwrap();
        }
        team
    }

    fn flag(&self, role: &str) -> String {
        format!("--kubeconfig={}", self.kubeconfigs.path().join(role).display())
    }

    fn kubectl(&self, role: &str, line: &str, input: &str) -> CommandOutput {
        self.home
            .kubectl
            .run(&Vec::from_iter(line.split(' ').chain([self.flag(role).as_str()])), input)
    }

    /// Waits, because roles and policies take effect a moment after they are created.
    fn is_allowed(&self, role: &str, line: &str, input: &str) {
        let attempt = || {
            Some(self.kubectl(role, line, input))
                .filter(|output| !output.ok)
                .map(|output| output.err)
        };
        until(&format!("{role} may {line}"), attempt, Option::is_none);
    }

    fn is_forbidden(&self, role: &str, line: &str, input: &str) {
        let output = self.kubectl(role, line, input);
        assert!(!output.ok && output.err.contains("(Forbidden)"), "{role} may {line}: {}", output.err);
    }

    /// Waits until a policy refuses even the cluster's administrator this deletion.
    fn is_protected(&self, kind: &str, name: &str, advice: &str) {
        let delete = || self.home.kubectl.run(&["delete", kind, name, "--dry-run=server"], "").err;
        until(&format!("{kind} {name} is protected"), delete, |error| error.contains(advice));
    }

    /// Runs the command in the refusal of a deletion, as a dry run.
    fn runs_the_advice(&self, kind: &str, name: &str) {
        let refusal = self.home.kubectl.run(&["delete", kind, name, "--dry-run=server"], "").err;
        let command = refusal
            .split('`')
            .nth(1)
            .and_then(|command| command.strip_prefix("kubectl "))
            .expect(&refusal);
        self.home
            .kubectl
            .must(&Vec::from_iter(command.split(' ').chain(["--dry-run=server"])), "");
    }
}

#[tag(soak)]
#[test]
fn a_namespace_administrator_manages_a_protected_cluster() {
    let team = Team::new();
    let release = Release::new(release::helm());
    // The installed operator keeps running, so this release has none.
    let chart = ["quorate", "charts/quorate", "--create-namespace", "--set=replicas=0,crds.install=false"];
    release.run(&[&["install"], &chart[..]].concat());
    for role in ["view", "admin"] {
        team.is_allowed(role, "get etcdclusters,etcdbackups,etcdusers", "");
        team.is_forbidden(role, "get etcdmembers", "");
        team.is_forbidden(role, "create -f -", DEMO);
    }

    release.run(&[&["upgrade"], &chart[..], &["--set=rbac.aggregateEditTo={admin}"]].concat());
    // The team's quota is exactly what the manifest asks for.
    team.home
        .kubectl
        .must(&["create", "quota", "team", "--hard=limits.cpu=1200m"], "");
    let enforced = r"--for=jsonpath={.status.hard.limits\.cpu}=1200m";
    team.home
        .kubectl
        .must(&["wait", "resourcequota/team", enforced, TIMEOUT_FLAG], "");
    let mut demo: Value = yaml::from_str(DEMO).unwrap();
    let etcd = json!({"name": "etcd", "resources": {"limits": {"cpu": "400m"}}});
    demo["spec"]["podTemplate"] = json!({"spec": {"containers": [etcd]}});
    team.is_allowed("admin", "create -f -", &demo.to_string());
    team.is_forbidden("edit", "delete etcdcluster demo", "");
    team.is_allowed("admin", "label etcdcluster demo quorate.dev/protected=true", "");
    team.home.wait_ready("demo", 3);
    team.is_allowed("admin", "scale etcdcluster demo --replicas=3", "");
    let admin = team.flag("admin");
    team.home.quorate(&["restart", &team.home.follower(), "--wait", &admin]);
    assert!(team.home.quorate(&["usage", &admin]).contains("PREFIX"));
    assert!(team.home.quorate(&["status", &team.flag("view")]).contains("ready 3/3"));

    let pods = team.home.pod_uids();
    team.is_protected("etcdcluster", "demo", "first remove its label quorate.dev/protected");
    team.is_protected("namespace", team.home.kubectl.name(), "the EtcdCluster demo is protected");
    team.is_protected("crd", "etcdclusters.quorate.dev", "deletionProtection=false");
    team.runs_the_advice("crd", "etcdclusters.quorate.dev");
    team.runs_the_advice("etcdcluster", "demo");
    team.runs_the_advice("namespace", team.home.kubectl.name());
    team.is_forbidden("admin", "delete etcdcluster demo", "");
    let collection =
        format!("/apis/quorate.dev/v1alpha1/namespaces/{}/etcdclusters", team.home.kubectl.name());
    team.is_forbidden("admin", &format!("delete --raw {collection}"), "");
    assert_eq!(team.home.pod_uids(), pods);
    let class = format!("priorityclass/{}", team.home.kubectl.name());
    team.home
        .kubectl
        .must(&["create", "priorityclass", team.home.kubectl.name()], "");
    team.home.kubectl.must(&["label", &class, "quorate.dev/protected=true"], "");
    team.is_protected("priorityclass", team.home.kubectl.name(), "first remove its label");
    team.runs_the_advice("priorityclass", team.home.kubectl.name());
    team.home.kubectl.must(&["label", &class, "quorate.dev/protected-"], "");
    team.home.kubectl.must(&["delete", &class], "");
    let other = Namespace::create("quorate-other-team");
    other.must(&["delete", "namespace", other.name(), "--dry-run=server"], "");

    team.is_allowed("admin", "label etcdcluster demo quorate.dev/protected-", "");
    team.is_allowed("admin", "delete etcdcluster demo", "");

    super::cluster_chart::assert_a_refused_uninstall_deletes_nothing();
    super::cluster_chart::assert_a_failed_first_installation_can_be_repeated();
}
