//! Traits for the kinds of objects that are cached.

use std::fmt::Debug;

use k8s_openapi::{NamespaceResourceScope, api::core::v1};
use kube::{Resource, ResourceExt};
use quorate_api::{EtcdCluster, EtcdMember};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    cache::{
        cached::{ClusterView, MemberEntry, PodView, PvcView},
        partial_types::{PersistentVolumeClaim, Pod},
        store::{Store, View},
        watch::Stores,
    },
    error::CallError,
    render,
};

/// A kind of object that is cached as a [`View`].
pub(crate) trait CachedKind:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + DeserializeOwned + Debug
{
    /// The cached part of the object.
    type View: View;

    /// Converts the object into its cached form.
    fn view(self) -> Self::View;

    /// Returns the cache for this kind.
    fn store(stores: &Stores) -> &Store<Self::View>;
}

/// Implements [`CachedKind`]. Each line names a kind, its store, its view, and the function that builds the view.
macro_rules! impl_cached_kind {
    ($($kind:ty => $store:ident: $view:ty, $to_view:expr;)+) => {
        $(impl CachedKind for $kind {
            type View = $view;

            fn view(self) -> $view {
                $to_view(self)
            }

            fn store(stores: &Stores) -> &Store<$view> {
                &stores.$store
            }
        })+
    };
}

impl_cached_kind! {
    EtcdCluster => clusters: ClusterView, |cluster| ClusterView::new(Ok(cluster));
    EtcdMember => members: MemberEntry, |member| MemberEntry::new(Ok(member));
    PersistentVolumeClaim => claims: PvcView, PvcView::from_pvc;
    Pod => pods: PodView, PodView::from_pod;
}

/// A kind of object that the operator creates and deletes for a member.
pub(crate) trait MemberObject: CachedKind {
    /// The full type, which is used to create the object.
    type Whole: ResourceExt + Serialize;

    /// Whether a delete requires the resourceVersion that was read, in addition to the UID.
    const EXACTLY: bool;

    /// Returns a variant of a rejected object that the namespace may admit, if there is one.
    fn otherwise(_: &Self::Whole, _refusal: &CallError) -> Option<Self::Whole> {
        None
    }
}

impl MemberObject for EtcdMember {
    type Whole = Self;

    const EXACTLY: bool = true;
}

impl MemberObject for PersistentVolumeClaim {
    type Whole = v1::PersistentVolumeClaim;

    const EXACTLY: bool = true;
}

impl MemberObject for Pod {
    type Whole = v1::Pod;

    // The kubelet updates a Pod's status constantly, and a Pod holds no data that could be lost.
    const EXACTLY: bool = false;

    fn otherwise(pod: &v1::Pod, refusal: &CallError) -> Option<v1::Pod> {
        if !refusal.breaks_constraints() {
            return None;
        }
        render::without_user(pod)
    }
}
