//! Models the steps that change a member without a restart: updates in place, and reconnections.

use std::collections::BTreeMap;

use quorate_plan::{ClusterSize, InPlace, InPlaceChange, MemberName};

use crate::{
    effects::StepResult,
    invariants::{self, Violation},
    model::{Model, SimMember, at},
    run::with_faults,
    waits::stall,
};

/// The partition of a member whose setting keeps it from serving.
const CUT_OFF: u8 = 99;

/// The part of `spec.podTemplate` that changes in place.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Setting {
    #[default]
    Initial,
    Label(usize),
    BlockedLabel,
    TinyCpuLimit,
}

impl Setting {
    /// Returns after how many milliseconds a member with this setting stops serving.
    fn harms_after(self) -> Option<i64> {
        match self {
            Self::Initial | Self::Label(_) => None,
            Self::BlockedLabel => Some(0),
            Self::TinyCpuLimit => Some(15_000),
        }
    }
}

#[derive(Default)]
pub struct Settings {
    desired: Setting,
    /// The setting of each updated member and the time of the update, by UID.
    applied: BTreeMap<u32, (Setting, i64)>,
    /// A deliberate flaw: the planner does not learn which members were updated.
    hides_updates: bool,
}

impl Settings {
    pub fn edit(&mut self, desired: Setting) {
        self.desired = desired;
    }

    pub fn is_edited(&self) -> bool {
        self.desired != Setting::Initial
    }

    pub fn is_harmful(&self, member: &SimMember) -> bool {
        self.applied.get(&member.uid).is_some_and(|(setting, _)| setting.harms_after().is_some())
    }

    pub fn observe(&self, member: &SimMember) -> InPlace {
        let (current, changed) = self.applied.get(&member.uid).copied().unzip();
        let due = match (current.unwrap_or_default(), self.desired) {
            (current, desired) if current == desired => None,
            (_, Setting::TinyCpuLimit) => Some(InPlaceChange::FewerResources),
            _ => Some(InPlaceChange::Metadata),
        };
        InPlace { due, changed: changed.filter(|_| !self.hides_updates).map(at) }
    }

    /// Returns since when its setting has kept a member from serving.
    pub fn unready_since(&self, member: &SimMember, now: i64) -> Option<i64> {
        let (setting, changed) = self.applied.get(&member.uid)?;
        Some(changed + setting.harms_after()?).filter(|since| *since <= now)
    }
}

impl Model {
    pub fn update_in_place(&mut self, name: &MemberName) -> StepResult {
        let uid = self.members[self.index(name).ok_or("no such member")?].uid;
        self.in_place.applied.insert(uid, (self.in_place.desired, self.now));
        Ok(())
    }

    /// Applies the members' settings to the true state.
    pub fn apply_settings(&mut self) {
        for member in &mut self.members {
            if self.in_place.unready_since(member, self.now).is_some() {
                member.group = CUT_OFF;
            } else if member.group == CUT_OFF {
                (member.group, member.linked) = (0, self.now);
            }
        }
    }

    pub fn mark_follower_inactive(&mut self) {
        let leader = self.etcd.as_ref().unwrap().leader;
        self.inactive = self.members.iter().map(|member| member.uid).find(|uid| Some(*uid) != leader);
    }

    pub fn reconnect(&mut self, name: &MemberName) -> StepResult {
        let uid = self.members[self.index(name).ok_or("no such member")?].uid;
        (self.inactive, self.deferral) = (self.inactive.filter(|inactive| *inactive != uid), None);
        Ok(())
    }
}

fn formed(seed: u64, size: i64) -> Model {
    let mut model = Model::new(seed, false);
    (model.faulty, model.full, model.slow_nodes, model.supervised) = (false, false, false, true);
    model.policy.authority_life *= 1000;
    model.policy.leaf_life *= 1000;
    model.desired.size = ClusterSize::new(size).unwrap();
    assert_eq!(stall(&mut model, None).unwrap(), None, "the cluster forms");
    model
}

/// Makes a harmful edit and corrects it, while probes fail and the operator crashes.
fn edit_and_correct(seed: u64, hides_updates: bool) -> Result<(), Violation> {
    let mut model = formed(seed, [3, 5][seed as usize % 2]);
    model.in_place.hides_updates = hides_updates;
    for (round, harmful) in [Setting::TinyCpuLimit, Setting::BlockedLabel].into_iter().enumerate() {
        model.in_place.edit(harmful);
        model.faulty = true;
        with_faults(&mut model, None, Model::stop_operator)?;
        assert!(model.members.iter().any(|member| model.in_place.is_harmful(member)), "seed {seed}");
        model.in_place.edit(Setting::Label(round));
        model.faulty = false;
        assert_eq!((stall(&mut model, None)?, invariants::converged(&model)), (None, Ok(())), "seed {seed}");
    }
    Ok(())
}

#[test]
fn a_harmful_setting_reaches_one_member() {
    for seed in 0..30 {
        edit_and_correct(seed, false).unwrap_or_else(|violation| panic!("seed {seed}: {violation:?}"));
    }
    assert_eq!(edit_and_correct(0, true).unwrap_err().invariant, "a bad spec reaches one member");
}

#[test]
fn a_scale_out_reconnects_an_inactive_follower() {
    let mut model = formed(0, 3);
    model.mark_follower_inactive();
    model.desired.size = ClusterSize::new(5).unwrap();
    stall(&mut model, None).unwrap();
    assert_eq!((invariants::converged(&model), model.inactive), (Ok(()), None));
}
