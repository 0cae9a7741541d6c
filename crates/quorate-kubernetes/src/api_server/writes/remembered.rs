//! Traits for the kinds of objects that are cached.

use std::{convert::identity, fmt::Debug};

use k8s_openapi::{NamespaceResourceScope, api::core::v1};
use kube::{Resource, ResourceExt};
use quorate_api::{EtcdCluster, EtcdMember};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    cache::{
        cached::{ClaimView, ClusterView, MemberEntry, PodView},
        partial_types::{PersistentVolumeClaim, Pod},
        store::{Store, View},
        watch::Stores,
    },
    error::CallError,
    render,
};

/// A kind of object that is cached as a [`View`].
pub trait Remembered:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + DeserializeOwned + Debug
{
    /// The cached part of the object.
    type View: View;

    /// Converts the object into its cached form.
    fn view(self) -> Self::View;

    /// Returns the cache for this kind.
    fn store(stores: &Stores) -> &Store<Self::View>;
}

/// Implements [`Remembered`]. Each line names a kind, its store, its view, and the function that wraps the
/// object for the view's constructor: `Ok` if the view can also hold a parse error.
macro_rules! remembered {
    ($($kind:ty => $store:ident: $view:ty, $as:path;)+) => {
        $(impl Remembered for $kind {
            type View = $view;

            fn view(self) -> $view {
                <$view>::of($as(self))
            }

            fn store(stores: &Stores) -> &Store<$view> {
                &stores.$store
            }
        })+
    };
}

remembered! {
    EtcdCluster => clusters: ClusterView, Ok;
    EtcdMember => members: MemberEntry, Ok;
    PersistentVolumeClaim => claims: ClaimView, identity;
    Pod => pods: PodView, identity;
}

/// A kind of object that the operator creates and deletes for a member.
pub trait OfMember: Remembered {
    /// The full type, which is used to create the object.
    type Whole: ResourceExt + Serialize;

    /// Whether a delete requires the resourceVersion that was read, in addition to the UID.
    const EXACTLY: bool;

    /// Returns a variant of a rejected object that the namespace may admit, if there is one.
    fn otherwise(_: &Self::Whole, _refusal: &CallError) -> Option<Self::Whole> {
        None
    }
}

impl OfMember for EtcdMember {
    type Whole = Self;

    const EXACTLY: bool = true;
}

impl OfMember for PersistentVolumeClaim {
    type Whole = v1::PersistentVolumeClaim;

    const EXACTLY: bool = true;
}

impl OfMember for Pod {
    type Whole = v1::Pod;

    // The kubelet updates a Pod's status constantly, and a Pod holds no data that could be lost.
    const EXACTLY: bool = false;

    fn otherwise(pod: &v1::Pod, refusal: &CallError) -> Option<v1::Pod> {
        refusal.breaks_constraints().then(|| render::without_user(pod)).flatten()
    }
}
