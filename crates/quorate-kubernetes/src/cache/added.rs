//! Which fields are cached beside each view.

use quorate_api::added;

use super::{
    cached::{BackupView, ClusterView, MemberEntry, PodView},
    pod_resources::PodResources,
    store::HasAdded,
    users::UserView,
};

impl HasAdded for BackupView {
    type Added = added::Backup;
}

impl HasAdded for ClusterView {
    type Added = added::Cluster;
}

impl HasAdded for MemberEntry {
    type Added = added::Member;
}

impl HasAdded for PodView {
    type Added = PodResources;
}

impl HasAdded for UserView {
    type Added = added::User;
}
