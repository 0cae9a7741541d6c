//! See [`quorate_plan::compat::unnamed`].

use std::collections::{BTreeMap, BTreeSet};

use quorate_etcd::{Credentials, Endpoint};
use quorate_plan::{
    MemberName, PeerDomain, PlatformKind, Record, Sides, Snapshot,
    backups::Backups,
    certificates::Certificates,
    compat::unnamed::{Desired, Incarnation, Successor},
    hosts::Host,
    transport::AuthorityId,
};

quorate_plan::released! {
    /// A copy of [`crate::Observed`].
    #[derive(Debug, Clone)]
    Observed for crate::Observed;
    same {
        cluster: String,
        uid: String,
        platform: PlatformKind,
        generation: Option<i64>,
        record: Record,
        certificates: Sides<Certificates>,
        user_cas: BTreeSet<AuthorityId>,
        snapshots: Vec<Snapshot>,
        orphaned_volumes: Vec<MemberName>,
        backups: Option<Backups>,
        restored: Option<String>,
        domain: Option<PeerDomain>,
        hosts: Vec<Host>,
        credentials: Credentials,
        endpoints: BTreeMap<MemberName, Endpoint>,
        ready_by_kubelet: BTreeSet<MemberName>,
        first_starts: Vec<MemberName>,
    }
    to_released(observed) {
        desired: Desired = (&observed.desired).into(),
        incarnations: Vec<Incarnation> = observed.members.iter().map(Into::into).collect(),
        successor: Option<Successor> = observed.successor.as_ref().map(Into::into),
    }
    to_current(observed) {
        desired: (&observed.desired).into(),
        configurations: Default::default(),
        lacks_service: false,
        backlog: None,
        optional_failures: Vec::new(),
        replaced_exposed_members: false,
        user_passwords: BTreeMap::new(),
        plaintext_volumes: observed.orphaned_volumes.iter().cloned().collect(),
        members: observed.incarnations.iter().map(Into::into).collect(),
        successor: observed.successor.as_ref().map(Into::into),
    }
}

quorate_plan::convert_through!(crate::Observed: Observed, super::Observed);
