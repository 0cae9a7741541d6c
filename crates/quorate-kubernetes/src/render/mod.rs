//! The objects of a cluster, one builder a kind: from values to what Kubernetes shall hold.
//!
//! Pure: no client, no clock. Whoever calls it compares the answer with what is there.

mod backup;
mod budget;
mod certificate;
mod claim;
mod in_place;
mod member;
mod merge;
mod meta;
mod names;
mod pod;
mod probes;
mod reserved;
mod restore;
mod room;
mod secret;
mod service;
mod template;

pub use backup::{backup_pod, recorder, scheduled_backup};
pub use budget::budget;
pub use certificate::{Certificate, CertificateSpec, certificates, issued_sides, names_of_all};
pub use claim::{claim, claim_metadata, claims_go_with, transport_annotation};
pub use in_place::{InPlaceFields, differ_in_place};
pub use member::{difference, image, member_spec};
pub use meta::{fingerprint, owners_to_wait};
pub(super) use meta::{owner, waiting_owner};
pub use pod::{assignment, literal, pod, pod_fingerprint, program, told_client_listen, without_user};
pub use reserved::{ignored, ignored_of_service};
pub use restore::{data_request, first_data, succeeds};
pub use secret::{
    Held, authority_secret, certificate_names, client_secret, client_urls, login_secret, member_secret,
    user_secret,
};
pub use service::{client_service, peer_service};
pub use template::{check, check_service};

use super::{error::Template, labels};
pub use quorate_api::DEFAULT_MODE;
use quorate_api::EtcdClusterSpec;

/// What an object depends on beside the resources: where the operator runs and which image it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Surroundings {
    /// The namespace of the cluster.
    pub namespace: String,
    /// The domain of the Kubernetes cluster, such as `cluster.local`.
    pub cluster_domain: String,
    /// The operator's own image: the guard of a member comes from it.
    pub member_image: String,
}

/// What a spec says of Pods and Services that is not applied, one sentence each: what does not fit, and what stays the
/// operator's own. What [`quorate_member::unfit`] finds aside, everything else of a spec is applied on Kubernetes.
pub fn not_applied(spec: &EtcdClusterSpec) -> Vec<String> {
    let client = spec.services.as_ref().and_then(|services| services.client.as_ref());
    let judge = |template: Template, why: String| format!("{template} is not applied: {why}");
    let pods = spec.pod_template.iter().flat_map(|template| match check(template) {
        Ok(()) => ignored(template),
        Err(why) => vec![judge(Template::Pod, why)],
    });
    let services = client.into_iter().flat_map(|template| match check_service(template) {
        Ok(()) => ignored_of_service(template),
        Err(why) => vec![judge(Template::ClientService, why)],
    });
    let variables = spec.etcd.iter().flat_map(|etcd| etcd.0.extra_env.keys());
    let variables = variables.filter(|name| names::is_own_variable(name));
    let variables = variables.map(|name| {
        format!("spec.etcd.extraEnv.{name} is not applied: the guard is told by it; use another name")
    });
    let schedule =
        spec.backup.as_ref().and_then(|policy| quorate_backup::schedule::not_applied(&policy.schedule));
    pods.chain(services).chain(variables).chain(schedule).collect()
}

/// What a spec asks for that will do harm one day, one sentence each.
pub fn warnings(spec: &EtcdClusterSpec) -> Vec<String> {
    room::too_low(spec)
}

/// The domain in which the members of a cluster have their names: that of the headless Service.
pub fn peer_domain(cluster: &str, namespace: &str, cluster_domain: &str) -> String {
    format!("{}.{namespace}.svc.{cluster_domain}", labels::peer_service(cluster))
}
