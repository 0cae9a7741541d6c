//! How the isolation tests operate a cluster on Kubernetes.

use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::ListParams;
use quorate_plan::status::{ClusterStatus, MemberStatus};

use super::Isolated;
use crate::{
    etcd::wait_until,
    kubernetes::{
        PVC, UNREACHABLE_STORE,
        namespace::{TestNamespace, addresses},
        operator,
    },
};

pub const APPLY: [&str; 3] = ["apply", "--filename", "-"];

/// Returns the number of ready endpoints of the client Service.
pub fn endpoints(namespace: &TestNamespace) -> usize {
    let selector = ListParams::default().labels("kubernetes.io/service-name=demo");
    namespace
        .wait_for(namespace.api::<EndpointSlice>().list(&selector))
        .unwrap()
        .iter()
        .flat_map(addresses)
        .count()
}

impl Isolated for TestNamespace {
    fn prepare(&mut self) -> String {
        self.kubectl.must(&APPLY, &[PVC, UNREACHABLE_STORE].join("---"));
        "{claimName: backups}".into()
    }

    fn store_password(&mut self, password: &str) -> String {
        let secret = format!(
            "{{apiVersion: v1, kind: Secret, metadata: {{name: own}}, stringData: {{password: {password}}}}}"
        );
        self.kubectl.must(&APPLY, &format!("---\n{secret}"));
        "{secretName: own}".into()
    }

    fn edit(&mut self, fields: &[&str], users: &str) {
        if !users.is_empty() {
            self.kubectl.must(&APPLY, users);
        }
        self.apply("demo", &format!("size: 3\n{}", fields.join("\n")));
    }

    /// Deletes the Pods, as a node upgrade does.
    fn reboot(&mut self, members: &[&MemberStatus]) {
        let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
        let arguments = [&["delete", "pod", "--grace-period=1", "--wait=false"], &names[..]].concat();
        self.kubectl.must(&arguments, "");

        wait_until("the new Pods are ready", || names.iter().all(|name| self.pod_recreated(name)));
    }

    fn wipe(&mut self, member: &MemberStatus) {
        self.delete_with_data(&member.name);
    }

    fn in_service(&self, status: &ClusterStatus) -> usize {
        let endpoints = endpoints(self);
        let ready_pods = status.members.iter().filter(|member| self.pod_ready(&member.name)).count();
        endpoints.min(ready_pods)
    }

    fn metrics(&self) -> Option<String> {
        let metrics = operator::metrics(&self.kubectl);
        let label_value = format!("\"{}\"", self.kubectl.name());
        Some(
            metrics
                .split_inclusive('\n')
                .filter(|line| line.contains(&label_value))
                .collect(),
        )
    }
}
