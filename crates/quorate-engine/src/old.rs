//! What the members say that others run, while their cluster is being joined.

use futures::future::join_all;
use quorate_etcd::MemberClient;
use quorate_plan::{ClusterId, Listed, MemberId, OldMember, Report, Scheme};

/// What some of them said.
#[derive(Default)]
pub(super) struct Answers {
    /// In the order of the clients.
    pub members: Vec<OldMember>,
    /// The member list, if one confirms it.
    pub list: Option<Vec<Listed>>,
}

/// Asks them all.
pub(super) async fn look(clients: &[MemberClient], cluster: ClusterId, learner: Option<MemberId>) -> Answers {
    let answers = join_all(clients.iter().map(|client| ask(client, cluster, learner))).await;
    let (members, lists): (Vec<_>, Vec<_>) = answers.into_iter().unzip();
    Answers { members, list: lists.into_iter().flatten().next() }
}

impl Answers {
    /// The client URLs of the listed members that none of `clients` leads to and that are not of the cluster `own`: a person has
    /// added them since the join began, or given them other addresses.
    pub async fn unasked(&self, clients: &[MemberClient], own: &str) -> Option<Vec<String>> {
        let answered = |id| self.members.iter().flat_map(|one| &one.report).any(|report| report.id == id);
        let others = self.list.iter().flatten().filter(|one| !one.name.is_empty() && !one.is_named_for(own));
        let missing: Vec<_> = others.map(|one| one.id).filter(|id| !answered(*id)).collect();
        missing.first()?;
        let serves = |one: &OldMember| one.report.as_ref().is_some_and(|report| report.ready);
        let (serving, client) = self.members.iter().zip(clients).find(|(one, _)| serves(one))?;
        let is_new = |url: &String| {
            Scheme::of(url) == Scheme::of(&serving.client_url)
                && self.members.iter().all(|one| one.client_url != *url)
        };
        let advertised = client.client_urls().await.ok()?.into_iter();
        Some(advertised.filter(|(id, url)| missing.contains(id) && is_new(url)).map(|(_, url)| url).collect())
    }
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
