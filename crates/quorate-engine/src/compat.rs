//! The released shape of [`crate::Observed`], for the library. See [`quorate_plan::compat`].

use std::collections::{BTreeMap, BTreeSet};

use quorate_etcd::{Credentials, Endpoint};
use quorate_plan::{
    MemberName, PeerDomain, Record, Sides, Snapshot,
    backups::Backups,
    certificates::Certificates,
    compat::{Desired, Incarnation, Successor, platform, record_with_user_cas},
    hosts::Host,
};

quorate_plan::released! {
    /// A platform's observation of one cluster. The reconciler adds the members' own reports.
    #[derive(Debug, Clone)]
    Observed for crate::Observed;
    same {
        cluster: String,
        uid: String,
        generation: Option<i64>,
        certificates: Sides<Certificates>,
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
        record: Record = record_with_user_cas(&observed.record, &observed.user_cas, observed.desired.version),
        incarnations: Vec<Incarnation> = observed.incarnations.iter().map(Into::into).collect(),
        successor: Option<Successor> = observed.successor.as_ref().map(Into::into),
    }
    to_current(observed) {
        platform: platform(observed.domain.as_ref(), &observed.hosts),
        desired: (&observed.desired).into(),
        record: observed.record.clone(),
        user_cas: BTreeSet::new(),
        incarnations: observed.incarnations.iter().map(Into::into).collect(),
        successor: observed.successor.as_ref().map(Into::into),
    }
}
