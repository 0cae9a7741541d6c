//! The client for Kubernetes. It writes each request into a custom resource, and the operator carries it out.

use async_trait::async_trait;
use kube::ResourceExt;
use quorate_api::EtcdMember;
use quorate_kubernetes::{
    admin::{Cluster, Restarts, Server},
    labels,
};
use quorate_plan::{
    MemberName,
    status::{ClusterStatus, ConditionType, Reason, unobserved},
};
use serde_json::Value;

use super::{
    POLL_INTERVAL,
    operator::OperatorWatch,
    status::{current_status, mark_outdated},
};
use crate::cli::{
    Target, WaitArgs,
    client::{Actor, Client, Poll, Receipt, Request, Reversal, situation::Situation, spec_size},
    ui::exit::{CommandError, ExitCode},
};

/// The client for one EtcdCluster.
pub(crate) struct KubernetesClient {
    server: Server,
    /// The name of the cluster. If the command does not give it, the first read determines it.
    name: Option<String>,
    /// The UID from the first read.
    uid: Option<String>,
    restarts: Restarts,
    operator: OperatorWatch,
}

#[async_trait(?Send)]
impl Client for KubernetesClient {
    fn actor(&self) -> Actor {
        Actor { name: "the operator", poll_interval: POLL_INTERVAL }
    }

    async fn check_actor(&mut self, waits: bool) -> Result<(), CommandError> {
        self.operator.before_request(&self.server, waits).await
    }

    async fn watch_actor(&mut self, status: &ClusterStatus) -> Result<(), CommandError> {
        let is_picked_up = status
            .reason(ConditionType::Progressing)
            .is_some_and(|reason| !matches!(reason, Reason::Settled | Reason::NotObserved));
        self.operator
            .while_waiting(&self.server, is_picked_up || status.operation.is_some())
            .await
    }

    async fn status(&mut self) -> Result<ClusterStatus, CommandError> {
        let mut cluster = self.cluster().await?;
        current_status(&cluster)?;
        mark_outdated(&self.server, [&mut cluster]).await;
        Ok(cluster.status.unwrap_or_default())
    }

    async fn situation(&mut self, request: &Request) -> Result<Situation, CommandError> {
        if let Request::Replace(name) | Request::Restart(Some(name)) = request {
            self.member(name).await?;
        }

        let Cluster { spec, status, .. } = self.cluster().await?;
        let situation = Situation::new(serde_json::from_value(spec)?, status.unwrap_or_default());
        Ok(Situation { has_secrets: true, ..situation })
    }

    async fn submit(&mut self, request: &Request, wait: &WaitArgs) -> Result<Receipt, CommandError> {
        let mut receipt = Receipt::default();
        match request {
            Request::Scale(size) => {
                let cluster = self.cluster().await?;
                let previous_size = cluster.spec.get("size").and_then(Value::as_i64).unwrap_or_default();
                receipt.resized = (cluster.name_any(), previous_size);
                self.server.resize(&cluster, spec_size(*size)).await?;
            }
            Request::Replace(name) => {
                let member = self.member(name).await?;
                self.server.request_on_member(&member, labels::REPLACE).await?;
            }
            Request::Restart(Some(name)) => {
                let member = self.member(name).await?;
                receipt.members = vec![name.clone()];
                self.watch_restarts(&receipt.members, wait).await?;
                self.server.request_on_member(&member, labels::RESTART).await?;
            }
            Request::Restart(None) => {
                let cluster = self.cluster().await?;
                let members = self.server.members(&cluster).await?;
                receipt.members = members.iter().map(|member| MemberName(member.name_any())).collect();
                self.watch_restarts(&receipt.members, wait).await?;
                self.server.request_on_cluster(&cluster, labels::RESTART_ALL).await?;
            }
            Request::RotateCertificates => {
                let cluster = self.cluster().await?;
                self.server.request_on_cluster(&cluster, labels::ROTATE).await?;
            }
            Request::Join(request) => {
                let cluster = self.cluster().await?;
                self.server.request_join_end(&cluster, *request).await?;
            }
        }
        Ok(receipt)
    }

    async fn poll(&mut self, request: &Request, _: &Receipt) -> Result<Poll, CommandError> {
        let member = match request {
            Request::Replace(name) | Request::Restart(Some(name)) => self.server.member_opt(&name.0).await?,
            _ => None,
        };
        let member_remains = matches!(request, Request::Replace(_)) && member.is_some();
        let pending = member_remains || self.restarts.are_pending(&self.server).await?;

        let cluster = self.cluster().await?;
        let reversal = reversal(request, &cluster, member.as_ref());
        let mut status = cluster.status.unwrap_or_default();
        if let Some(reason) = self.operator.health.why_outdated(&cluster.metadata) {
            status = unobserved(Some(&status), &reason, jiff::Timestamp::now());
        }

        Ok(Poll {
            current: status.observed_generation >= cluster.metadata.generation,
            rejections: status.rejections.clone(),
            status,
            pending,
            reversal,
        })
    }
}

/// Returns how a stored request was taken back, if it was. The operator never removes these annotations.
fn reversal(request: &Request, cluster: &Cluster, member: Option<&EtcdMember>) -> Option<Reversal> {
    let (annotations, key) = match request {
        Request::Scale(_) => return request.reversal_by_size(cluster.spec.get("size")?.as_i64()?),
        Request::Replace(_) => (member?.annotations(), labels::REPLACE),
        Request::Restart(Some(_)) => (member?.annotations(), labels::RESTART),
        Request::Restart(None) => (cluster.annotations(), labels::RESTART_ALL),
        Request::RotateCertificates => (cluster.annotations(), labels::ROTATE),
        Request::Join(_) => (cluster.annotations(), labels::JOIN_REQUEST),
    };
    if annotations.contains_key(key) {
        return None;
    }

    Some(Reversal::Annotation(key))
}

impl KubernetesClient {
    /// Returns a client for the cluster called `name`. Makes no API call.
    pub(crate) async fn new(target: &Target, name: Option<&str>) -> Result<Self, CommandError> {
        Ok(Self {
            server: target.server().await?,
            name: name.map(str::to_owned),
            uid: None,
            restarts: Restarts::default(),
            operator: OperatorWatch::new(),
        })
    }

    /// Reads the cluster. Fails if it was recreated under the same name since the first read.
    async fn cluster(&mut self) -> Result<Cluster, CommandError> {
        let cluster = self.server.cluster(self.name.as_deref()).await?;
        let name = cluster.name_any();
        if self.uid.is_some() && self.uid != cluster.uid() {
            let message = format!("stopped waiting: EtcdCluster {name} was deleted and recreated");
            return Err(CommandError::new(ExitCode::NotFound, message));
        }

        self.name = Some(name);
        self.uid = cluster.uid();
        Ok(cluster)
    }

    /// Returns the member called `name`, and selects its cluster.
    async fn member(&mut self, name: &MemberName) -> Result<EtcdMember, CommandError> {
        let member = self.server.member(&name.0).await?;
        let owner = &member.spec.cluster;
        self.name = Some(owner.clone());

        let cluster = self.cluster().await?;
        if cluster.uid().as_ref() != Some(&member.spec.cluster_uid) {
            let message =
                format!("member {name} belongs to a deleted EtcdCluster {owner} and will be deleted with it");
            return Err(CommandError::new(ExitCode::NotFound, message));
        }
        Ok(member)
    }

    /// Reads Pods only with `--wait`, because a user may request a restart without that permission.
    async fn watch_restarts(&mut self, members: &[MemberName], args: &WaitArgs) -> Result<(), CommandError> {
        if args.wait {
            self.restarts = Restarts::watch(&self.server, members).await?;
        }
        Ok(())
    }
}
