//! How the scenario operates a cluster on Kubernetes: as the administrator of its namespace.

use std::{net::SocketAddr, sync::OnceLock};

use k8s_openapi::api::core::v1::Service;
use kube::{Api, Client};
use quorate_member::guard::protocol::{CLIENT_PORT, CLIENT_TLS_PORT, PEER_PORT, PEER_TLS_PORT};
use quorate_plan::status::{ClusterStatus, MemberStatus};

use super::{
    Platform, USER,
    client::{Endpoint, Files},
    observer::Network,
};
use crate::{
    kubernetes::{
        PVC,
        namespace::{TestNamespace, addresses, runtime, secret},
    },
    load::Endpoints,
};

/// The members' Pods, and the client Service.
struct Services {
    namespace: String,
    /// The addresses behind the peer Service, which includes unready Pods.
    pod_addresses: Endpoints,
    /// The address of the client Service, which no operation may change.
    cluster_ip: OnceLock<String>,
}

impl Services {
    async fn read_cluster_ip(&self) -> String {
        let client = Client::try_default().await.expect("KUBECONFIG selects a cluster");
        let service = Api::<Service>::namespaced(client, &self.namespace).get("demo").await.unwrap();
        service.spec.unwrap().cluster_ip.unwrap()
    }
}

impl Network for Services {
    fn ports(&self) -> Vec<SocketAddr> {
        let ports = [CLIENT_PORT, CLIENT_TLS_PORT, PEER_PORT, PEER_TLS_PORT];
        let pods = (self.pod_addresses)().into_iter().map(|address| address.parse().unwrap());
        pods.flat_map(|pod| ports.map(|port| SocketAddr::new(pod, port))).collect()
    }

    fn endpoints(&self, scheme: &str) -> Vec<Endpoint> {
        let address = self.cluster_ip.get_or_init(|| runtime().block_on(self.read_cluster_ip()));
        let server_name = Some(format!("demo.{}.svc", self.namespace));
        vec![Endpoint { url: format!("{scheme}://{address}:{CLIENT_PORT}"), server_name }]
    }
}

impl Platform for TestNamespace {
    fn create(&mut self, fields: &[&str]) {
        self.become_administrator();
        self.apply_as_user(PVC);
        self.apply("demo", &format!("size: 3\n{}", fields.join("\n")));
        self.wait_ready("demo", 3);

        let status = super::printed(&super::command(&*self, &["status"]));
        assert!(!status.contains("the age of the status is unknown"), "{status}");
    }

    fn change_spec(&mut self, fields: &[&str], _: Option<&str>) {
        self.apply("demo", &format!("size: 3\n{}", fields.join("\n")));
    }

    fn add_user(&mut self, _: &[&str], manifest: &str) {
        self.apply_as_user(manifest);
    }

    fn flags(&self, command: &str) -> Vec<String> {
        let mut flags = vec![format!("--namespace={}", self.kubectl.name())];
        if matches!(command, "backup" | "restore") {
            flags.push("--claim=backups".to_owned());
        }
        flags.extend(self.user_flag());
        flags
    }

    fn published_status(&self) -> Option<ClusterStatus> {
        let status = self
            .kubectl
            .must(&["get", "etcdcluster", "demo", "--output=jsonpath={.status}"], "");
        serde_json::from_str(&status).ok()
    }

    fn admin_files(&self) -> Files {
        ["demo-client", "demo-login"]
            .into_iter()
            .filter_map(|name| secret(self, name))
            .flatten()
            .collect()
    }

    fn user_files(&self) -> Files {
        secret(self, &format!("{USER}-etcd")).unwrap_or_default()
    }

    /// This machine cannot resolve the names of Pods, and certificates do not contain their addresses.
    fn endpoint(&self, member: &MemberStatus) -> Endpoint {
        let (scheme, rest) = member.client_url.split_once("://").unwrap();
        let (_, port) = rest.rsplit_once(':').unwrap();
        Endpoint {
            url: format!("{scheme}://{}:{port}", self.address(&member.name)),
            server_name: Some(format!("demo.{}.svc", self.kubectl.name())),
        }
    }

    fn network(&self) -> Option<Box<dyn Network>> {
        Some(Box::new(Services {
            namespace: self.kubectl.name().to_owned(),
            pod_addresses: self.endpoints_by("demo-peers", |slice| addresses(slice).cloned().collect()),
            cluster_ip: OnceLock::new(),
        }))
    }

    fn process(&self, member: &MemberStatus) -> String {
        self.pod_uid(&member.name).expect("the member has a Pod")
    }

    fn has_storage(&self, member: &MemberStatus) -> bool {
        self.pvcs().contains(&member.name)
    }

    fn lose(&mut self, members: &[&MemberStatus]) {
        let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
        self.destroy_members(&names);

        self.wait("demo", "the loss of data is reported", |status| {
            status
                .condition("Available")
                .is_some_and(|available| available.reason == "MajorityDataLost")
        });
    }

    fn after_recovery(&mut self, survivor: &MemberStatus, output: &str) {
        let label = "quorate.dev/former-data-of=demo";
        assert!(output.contains(label), "the output must tell how to find the old volumes");

        let retained = self.kubectl.must(&["get", "pvc", "--selector", label, "--output=name"], "");
        // The restore has left three more.
        assert!(
            retained.contains(&survivor.name) && retained.lines().count() == 4,
            "{}: {retained}",
            survivor.name
        );
    }

    /// The Events of Pods and PVCs come from Kubernetes, which warns about the readiness probe at every start.
    fn logs(&self) -> String {
        let selector = "--field-selector=involvedObject.apiVersion=quorate.dev/v1alpha1";
        let format =
            r#"--output=jsonpath={range .items[*]}{.type} {.action} {.reason}: {.message}{"\n"}{end}"#;
        let events = self.kubectl.must(&["get", "events", selector, format], "");

        let log = self
            .kubectl
            .run(&["logs", "--namespace=quorate-system", "deployment/quorate"], "")
            .out;
        let lines = log.lines().filter(|line| line.contains(self.kubectl.name()));

        let guards =
            String::from_iter(self.status("demo").members.iter().map(|member| guard_log(self, &member.name)));
        Vec::from_iter(lines.chain(events.lines()).chain(guards.lines())).join("\n")
    }

    fn diagnostics(&self) -> String {
        let operator = ["logs", "--namespace=quorate-system", "deployment/quorate"];
        let log = self.kubectl.run(&operator, "").out;
        let lines: Vec<_> = log.lines().filter(|line| line.contains(self.kubectl.name())).collect();
        format!("{}\n{}", lines.join("\n"), self.describe("demo", &self.status("demo")))
    }
}

/// Returns the guard's lines in the log of a member. etcd writes JSON to the same log.
fn guard_log(namespace: &TestNamespace, member: &str) -> String {
    let log = namespace
        .kubectl
        .run(&["logs", member, "--container=etcd", "--request-timeout=30s"], "");
    if !log.ok {
        println!("cannot read the log of {member}: {}", log.err);
    }

    log.out
        .lines()
        .filter(|line| !line.starts_with('{'))
        .flat_map(|line| [member, " ", line, "\n"])
        .collect()
}
