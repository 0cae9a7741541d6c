//! The initial cluster configuration of a joining member.

use crate::{
    view::{ListedMember, View},
    world::{Admission, ClusterState, Member, MemberListEntry, Peer},
};

/// Returns whether a learner's initial member list is missing or out of date. etcd refuses to start with a
/// stale list, and the new member would have to be discarded.
pub(crate) fn needs_admission(view: &View<'_>, entry: &ListedMember<'_>) -> bool {
    entry.listed.learner && entry.member.is_some_and(|member| admission_due(view, entry, member).is_some())
}

/// Returns the configuration to give to a learner, if it has none yet or if the membership changed before its
/// first start.
pub(crate) fn admission_due(view: &View<'_>, entry: &ListedMember<'_>, member: &Member) -> Option<Admission> {
    let mut initial_cluster: Vec<Peer> = view.listed_members().flat_map(initial_cluster_entries).collect();
    initial_cluster.sort();

    if let Some(admission) = &member.admission
        && (member.data.started || admission.initial_cluster == initial_cluster)
    {
        return None;
    }

    Some(Admission {
        state: ClusterState::Existing,
        initial_cluster,
        token: format!("{}-{}", view.world.cluster, view.world.uid),
        id: Some(entry.listed.id),
    })
}

/// Returns the `--initial-cluster` entries of a member, one for each peer URL. etcd compares only the URLs
/// with its member list, and accepts any unique name.
fn initial_cluster_entries(entry: &ListedMember<'_>) -> Vec<Peer> {
    let MemberListEntry { id, name, peer_urls, .. } = entry.listed;
    let name = entry.member.map_or(name, |member| &member.name.0);
    let name = if name.is_empty() || entry.source_member.is_some() {
        id.to_string()
    } else {
        name.clone()
    };

    peer_urls
        .iter()
        .map(|url| Peer { name: name.clone(), url: url.clone() })
        .collect()
}
