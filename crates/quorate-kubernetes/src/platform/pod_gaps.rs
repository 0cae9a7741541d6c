//! Measures how long each member has had no Pod.
//!
//! Every restart leaves a member without a Pod for a moment, and no object records when that began. Counting from an
//! earlier event would blame the member's new configuration for the time that its previous one has used up.

use std::collections::BTreeMap;

use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_api::EtcdCluster;

use crate::{cache::cached::MemberView, render};

/// The UID of an EtcdMember, and the fingerprint of the Pod that it lacks.
type MissingPod = (String, String);

/// When each Pod of a cluster was first observed to be missing. An operator restart resets these times.
#[derive(Debug, Default)]
pub(super) struct PodGaps(Mutex<BTreeMap<MissingPod, Timestamp>>);

impl PodGaps {
    /// Records an observation in which exactly `members` have no Pod.
    pub(super) fn record<'m>(
        &self,
        cluster: &EtcdCluster,
        members: impl Iterator<Item = &'m MemberView>,
        now: Timestamp,
    ) {
        let mut gaps = self.0.lock();
        let previous = std::mem::take(&mut *gaps);

        let creates_pods = !cluster.spec.asleep && !cluster.spec.paused;
        if !creates_pods {
            return;
        }

        for pod in members.map(missing_pod) {
            let since = previous.get(&pod).copied().unwrap_or(now);
            gaps.insert(pod, since);
        }
    }

    /// Returns since when a member has had no Pod for its current spec.
    pub(super) fn since(&self, member: &MemberView) -> Option<Timestamp> {
        let gaps = self.0.lock();
        if gaps.is_empty() {
            return None;
        }
        gaps.get(&missing_pod(member)).copied()
    }
}

fn missing_pod(member: &MemberView) -> MissingPod {
    (member.identity.uid.clone(), render::pod_fingerprint(&member.object))
}
