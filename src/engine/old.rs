//! What the members say that others run, while their cluster is being joined.

use futures::future::join_all;

use crate::{
    etcd::MemberClient,
    plan::{ClusterId, Listed, MemberId, OldMember, Report},
};

/// Asks them all, and gives the member list too if one confirms it.
pub(super) async fn look(
    clients: &[MemberClient],
    cluster: ClusterId,
    learner: Option<MemberId>,
) -> (Vec<OldMember>, Option<Vec<Listed>>) {
    let answers = join_all(clients.iter().map(|client| ask(client, cluster, learner))).await;
    let (members, lists): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
    (members, lists.into_iter().flatten().next())
}

/// A linearizable read tells whether it serves: there is no `/readyz` before etcd 3.5.11.
async fn ask(
    client: &MemberClient,
    cluster: ClusterId,
    learner: Option<MemberId>,
) -> (OldMember, Option<Vec<Listed>>) {
    let reached = async { client.has_reached(learner?).await.ok() };
    let (report, list, reached) = tokio::join!(client.report_of_ready(), client.members(), reached);
    let list = list.ok().filter(|(id, _)| *id == cluster).map(|(_, list)| list);
    let report = report.ok().filter(|report| report.cluster_id == cluster);
    let member = OldMember {
        client_url: client.endpoint().client_url.clone(),
        report: report.map(|report| Report { ready: report.ready && list.is_some(), ..report }),
        misses_learner: reached == Some(false),
    };
    (member, list)
}
