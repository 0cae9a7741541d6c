//! Reconstructs the etcd flags of a member from its EtcdMember and its Pod.

use std::path::Path;

use k8s_openapi::api::core::v1::Pod;
use quorate_api::EtcdMember;
use quorate_member::{
    Addresses,
    guard::{
        self,
        protocol::{CERTIFICATES, VOLUME},
    },
};
use quorate_plan::status::{ClusterStatus, quorum_serves};

use crate::{cache::cached::MemberView, platform::member, render};

/// Returns the flags that a member's guard would pass to etcd at the next start, or `None` if the member is not
/// admitted.
pub fn for_member(object: &EtcdMember, status: &ClusterStatus, pod: Option<&Pod>) -> Option<Vec<String>> {
    if object.spec.discarded {
        return None;
    }
    let admission = object.spec.admission.as_ref()?;
    let domain = domain(object, status)?;

    let has_started = member::started(&MemberView::new(object.clone()), status.cluster_id.is_some(), None);
    let assignment = render::assignment(object, has_started, domain);

    let pod_ip = pod.and_then(|pod| pod.status.as_ref()?.pod_ip.as_ref()?.parse().ok());
    let defaults = guard::addresses(&assignment, pod_ip);
    let listen_client_url = render::existing_client_listen(object, pod).unwrap_or(defaults.listen_client_url);
    let addresses = Addresses { listen_client_url, ..defaults };

    // The guard skips the initial corruption check if it cannot reach a quorum of its peers.
    let checks_corruption = !has_started || quorum_serves(status);
    let data_dir = Path::new(VOLUME).join("data");
    let certificates = Path::new(CERTIFICATES);
    Some(guard::flags(
        &assignment,
        Some(admission.clone()),
        &addresses,
        &data_dir,
        certificates,
        !has_started,
        checks_corruption,
    ))
}

/// Extracts the members' DNS domain from their peer URLs, since only the operator knows the cluster domain.
fn domain(object: &EtcdMember, status: &ClusterStatus) -> Option<String> {
    let listed = status.members.iter().map(|member| (&member.name, &member.peer_url));
    let initial_peers = object.spec.admission.iter().flat_map(|admission| &admission.initial_cluster);
    let mut urls = listed.chain(initial_peers.map(|peer| (&peer.name, &peer.url)));

    urls.find_map(|(name, url)| {
        let (_, host) = url.split_once("://")?;
        let host = host.strip_prefix(name.as_str())?.strip_prefix('.')?;
        Some(host.rsplit_once(':')?.0.to_owned())
    })
}
