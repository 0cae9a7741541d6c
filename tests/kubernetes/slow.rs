//! An API server whose admission webhooks delay or block the operator's writes.

use std::{
    net::{TcpListener, TcpStream},
    thread::sleep,
    time::Instant,
};

use quorate_plan::status::ClusterStatus;
use quorate_test::{
    SECONDS,
    etcd::wait_until,
    kubectl::Namespace,
    kubernetes::namespace::TestNamespace,
    output::{assert_contains_all, assert_exit_code},
    scenario::run_strictly,
    tag,
    up::command,
};
use serde_json::json;

const SYSTEM: &str = "quorate-system";
const TIMED_OUT: i32 = 5;

/// A webhook that never responds, so that each write of the operator takes until the webhook's timeout.
struct Webhook {
    owner: Namespace,
    silent: TcpListener,
    /// Closing this connection would end the delay of its write.
    call: Option<TcpStream>,
}

impl Webhook {
    /// With the failure policy `Ignore`, the write then succeeds.
    fn install(namespaces: &[&str], seconds: u32, policy: &str) -> Self {
        let owner = Namespace::create("quorate-webhook");
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        silent.set_nonblocking(true).unwrap();
        let selector =
            json!({ "key": "kubernetes.io/metadata.name", "operator": "In", "values": namespaces });
        let is_operator = format!("request.userInfo.username == 'system:serviceaccount:{SYSTEM}:quorate'");
        let rule = json!({
            "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"], "scope": "Namespaced",
            "operations": ["CREATE", "UPDATE", "DELETE"],
        });
        let configuration = json!({
            "apiVersion": "admissionregistration.k8s.io/v1",
            "kind": "ValidatingWebhookConfiguration",
            "metadata": { "name": owner.name() },
            "webhooks": [{
                "name": "slow.example.com",
                "clientConfig": { "url": format!("https://{}", silent.local_addr().unwrap()) },
                "rules": [rule],
                "namespaceSelector": { "matchExpressions": [selector] },
                "matchConditions": [{ "name": "operator", "expression": is_operator }],
                "timeoutSeconds": seconds,
                "failurePolicy": policy,
                "sideEffects": "None",
                "admissionReviewVersions": ["v1"],
            }],
        });
        owner.must(&["create", "--filename=-"], &configuration.to_string());
        Self { owner, silent, call: None }
    }

    /// Waits until the webhook holds up a write. A webhook that the API server cannot reach would delay nothing.
    fn wait_for_call(&mut self) {
        wait_until("the API server calls the webhook", || {
            self.call = self.silent.accept().ok().map(|(stream, _)| stream);
            self.call.is_some()
        });
    }
}

impl Drop for Webhook {
    fn drop(&mut self) {
        self.owner
            .run(&["delete", "validatingwebhookconfiguration", self.owner.name()], "");
    }
}

fn operator_restarts(namespace: &TestNamespace) -> String {
    let output = "--output=jsonpath={.items[*].status.containerStatuses[*].restartCount}";
    namespace.kubectl.must(&["get", "pods", "--namespace", SYSTEM, output], "")
}

fn shown(namespace: &TestNamespace) -> ClusterStatus {
    serde_json::from_str(&namespace.quorate(&["status", "demo", "-o", "json"])).unwrap()
}

fn wait_until_outdated(namespace: &TestNamespace, cause: &str) {
    // A pass may wait for several writes in turn before the operator tries to write the status.
    let deadline = Instant::now() + SECONDS(300);
    loop {
        let status = shown(namespace);
        let message = &status.condition("Ready").unwrap().message;
        if !status.is("Available") && message.contains(cause) {
            return assert_contains_all(message, &["API server", "last observed"]);
        }
        assert!(Instant::now() < deadline, "the status is still shown as current: {message}");
        sleep(SECONDS(1));
    }
}

#[tag(soak, alone)]
#[test]
fn every_operation_with_4_s_for_each_write() {
    let mut namespace = TestNamespace::new("quorate-slow");
    let restarts = operator_restarts(&namespace);
    let mut webhook = Webhook::install(&[namespace.kubectl.name(), SYSTEM], 4, "Ignore");
    // The operator keeps renewing its Lease.
    webhook.wait_for_call();
    run_strictly(&mut namespace, &[]);

    let member = namespace.follower();
    let deleted = namespace.pod_uid(&member);
    namespace.delete_pod(&member);
    wait_until("the Pod returns", || namespace.pod_uid(&member) != deleted && namespace.pod_ready(&member));
    assert_eq!(operator_restarts(&namespace), restarts, "the operator lost its Lease");
}

#[tag(soak, alone)]
#[test]
fn a_status_is_outdated_while_no_operator_can_renew_the_lease() {
    let namespace = TestNamespace::with_cluster("quorate-leaderless", 3);
    let (names, flag) = (namespace.names(), format!("--namespace={}", namespace.kubectl.name()));
    let mut webhook = Webhook::install(&[SYSTEM], 30, "Fail");
    webhook.wait_for_call();
    wait_until_outdated(&namespace, "no operator has renewed its Lease");
    let waited = command(&["scale", "3", "--wait", "--timeout=1", &flag], None);
    assert_contains_all(&assert_exit_code(&waited, TIMED_OUT), &["no operator has renewed its Lease"]);

    drop(webhook);
    namespace.quorate(&["scale", "3", "--wait"]);
    assert_eq!(namespace.names(), names);
}

#[tag(soak, alone)]
#[test]
fn a_hung_webhook_holds_up_only_its_own_clusters() {
    let (hung, other) = (TestNamespace::with_cluster("quorate-hung", 3), TestNamespace::new("quorate-other"));
    let names = hung.names();
    hung.quorate(&["restart", "--all"]);
    let mut webhook = Webhook::install(&[hung.kubectl.name()], 30, "Fail");
    // More clusters than the operator has workers.
    let waiting = Vec::from_iter((1..=9).map(|number| format!("waiting-{number}")));
    waiting.iter().for_each(|name| hung.apply(name, "size: 3"));
    webhook.wait_for_call();
    other.apply("demo", "size: 3");
    other.wait_ready("demo", 3);
    wait_until_outdated(&hung, "the operator cannot write the status");
    assert!(shown(&other).is("Available"));

    let names_to_delete = waiting.iter().map(String::as_str);
    hung.kubectl
        .must(&Vec::from_iter(["delete", "etcdcluster"].into_iter().chain(names_to_delete)), "");
    drop(webhook);
    hung.wait_up_to("demo", "the restart is done", SECONDS(480), |status| {
        status.is("Ready") && status.operation.is_none()
    });
    wait_until("the status is current again", || shown(&hung).is("Ready"));
    assert_eq!(hung.names(), names);
}
