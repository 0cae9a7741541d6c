//! The kinds of objects whose last state is kept in the stores.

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

/// An object of which a store keeps what is looked at.
pub trait Remembered:
    Resource<Scope = NamespaceResourceScope, DynamicType = ()> + Clone + DeserializeOwned + Debug
{
    /// What is kept of it.
    type View: View;

    /// Reads that from the object.
    fn view(self) -> Self::View;

    /// Where it is kept.
    fn store(stores: &Stores) -> &Store<Self::View>;
}

/// One line a kind: its store, its view, and how that takes the object; `Ok` where it may also be one that can't be read.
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

/// An object that the operator makes for a member, and deletes.
pub trait OfMember: Remembered {
    /// The same with all its fields, as it is made.
    type Whole: ResourceExt + Serialize;

    /// Whether it is deleted only in the very state that was read, rather than whenever it is still the same object.
    const EXACTLY: bool;

    /// The object as its namespace may take it, which refused it as it is.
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

    // The kubelet writes its status all the time, and a Pod holds nothing that could be lost.
    const EXACTLY: bool = false;

    fn otherwise(pod: &v1::Pod, refusal: &CallError) -> Option<v1::Pod> {
        refusal.breaks_constraints().then(|| render::without_user(pod)).flatten()
    }
}
