//! Queries the source members of a cluster that is being migrated.

use futures::future::join_all;
use quorate_etcd::MemberClient;
use quorate_plan::{ClusterId, MemberId, MemberListEntry, Report, Scheme, SourceMember};

/// The responses of a set of source members.
#[derive(Default)]
pub(super) struct Responses {
    /// One entry for each client, in the same order.
    pub members: Vec<SourceMember>,
    /// The member list, if any member returned it for the expected cluster.
    pub list: Option<Vec<MemberListEntry>>,
}

/// Queries all source members concurrently.
pub(super) async fn query_all(
    clients: &[MemberClient],
    cluster: ClusterId,
    learner: Option<MemberId>,
) -> Responses {
    let responses = join_all(clients.iter().map(|client| query(client, cluster, learner))).await;
    let (members, lists): (Vec<_>, Vec<_>) = responses.into_iter().unzip();
    Responses { members, list: lists.into_iter().flatten().next() }
}

impl Responses {
    /// Returns the client URLs of listed source members that did not respond through `clients`. These members
    /// were added or changed their address after the migration began. `cluster_name` names the Quorate cluster.
    pub(crate) async fn undiscovered_urls(
        &self,
        clients: &[MemberClient],
        cluster_name: &str,
    ) -> Option<Vec<String>> {
        let missing: Vec<_> = self
            .list
            .iter()
            .flatten()
            .filter(|member| !member.name.is_empty() && !member.is_named_for(cluster_name))
            .map(|member| member.id)
            .filter(|id| !self.has_responded(*id))
            .collect();
        if missing.is_empty() {
            return None;
        }

        let (serving, client) = self
            .members
            .iter()
            .zip(clients)
            .find(|(member, _)| member.report.as_ref().is_some_and(|report| report.ready))?;
        let advertised = client.client_urls().await.ok()?;

        let scheme = Scheme::from_url(&serving.client_url);
        let urls = advertised
            .into_iter()
            .filter(|(id, url)| {
                missing.contains(id) && Scheme::from_url(url) == scheme && !self.has_queried(url)
            })
            .map(|(_, url)| url);
        Some(urls.collect())
    }

    fn has_responded(&self, id: MemberId) -> bool {
        self.members
            .iter()
            .flat_map(|member| &member.report)
            .any(|report| report.id == id)
    }

    fn has_queried(&self, url: &str) -> bool {
        self.members.iter().any(|member| member.client_url == url)
    }
}

/// Queries one source member. A linearizable read checks its health, because etcd has no `/readyz` before
/// 3.5.11.
async fn query(
    client: &MemberClient,
    cluster: ClusterId,
    learner: Option<MemberId>,
) -> (SourceMember, Option<Vec<MemberListEntry>>) {
    let reached = async { client.has_reached(learner?).await.ok() };
    let (report, list, reached) = tokio::join!(client.report_of_ready(), client.members(), reached);

    let list = list.ok().filter(|(id, _)| *id == cluster).map(|(_, list)| list);
    let report = report.ok().filter(|report| report.cluster_id == cluster);
    let member = SourceMember {
        client_url: client.endpoint().client_url.clone(),
        report: report.map(|report| Report { ready: report.ready && list.is_some(), ..report }),
        misses_learner: reached == Some(false),
    };
    (member, list)
}
