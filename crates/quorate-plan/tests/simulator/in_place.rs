//! Models the steps that change a member without a restart: updates in place, and reconnections.

use std::collections::BTreeMap;

use quorate_plan::{ClusterSize, InPlace, InPlaceChange, MemberName, Resources, Shortage};

use crate::{
    effects::StepResult,
    invariants::{self, Violation},
    model::{Model, SimMember, State, at},
    run::with_faults,
    waits::stall,
};

/// The partition of a member whose setting keeps it from serving.
const CUT_OFF: u8 = 99;
/// For how many milliseconds a process runs with [`Setting::LowMemoryLimit`] until its guard reports a shortage.
const NEAR_LIMIT_AFTER: i64 = 15_000;
/// The same until the kernel kills it. The next process starts without a shortage.
const KILLED_AFTER: i64 = 22_000;

/// The part of `spec.podTemplate` that changes in place.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Setting {
    #[default]
    Initial,
    Label(usize),
    BlockedLabel,
    TinyCpuLimit,
    LowMemoryLimit,
}

impl Setting {
    pub fn name(self) -> String {
        match self {
            Self::Label(value) => value.to_string(),
            other => format!("{other:?}"),
        }
    }

    pub fn from_name(name: &str) -> Self {
        let plain = [Self::Initial, Self::BlockedLabel, Self::TinyCpuLimit, Self::LowMemoryLimit];
        plain
            .into_iter()
            .find(|setting| setting.name() == name)
            .unwrap_or_else(|| Self::Label(name.parse().unwrap()))
    }

    pub fn is_harmful(self) -> bool {
        !matches!(self, Self::Initial | Self::Label(_))
    }

    /// Returns after how many milliseconds a member with this setting stops serving permanently.
    fn harms_after(self) -> Option<i64> {
        match self {
            Self::Initial | Self::Label(_) | Self::LowMemoryLimit => None,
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
    /// When each member last ran out of memory, by UID.
    killed: BTreeMap<u32, i64>,
    /// The setting of the latest update in place.
    last_update: Setting,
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

    pub fn desired(&self) -> Setting {
        self.desired
    }

    pub fn setting(&self, member: &SimMember) -> Setting {
        self.applied.get(&member.uid).map(|(setting, _)| *setting).unwrap_or_default()
    }

    /// Gives a member a new Pod with this setting.
    pub fn set(&mut self, uid: u32, setting: Setting, now: i64) {
        self.applied.insert(uid, (setting, now));
        self.killed.remove(&uid);
    }

    pub fn is_harmful(&self, member: &SimMember) -> bool {
        self.setting(member).is_harmful()
    }

    pub fn resources(&self, member: &SimMember, now: i64) -> Resources {
        let awaits = |setting| self.desired == setting && self.setting(member) != setting;
        let is_near_limit = self.time_with_low_memory(member, now) >= NEAR_LIMIT_AFTER;

        Resources {
            shortages: is_near_limit.then_some(Shortage::NearMemoryLimit).into_iter().collect(),
            oom_killed: self.killed.get(&member.uid).copied().map(at),
            awaits_lower_cpu_limit: awaits(Setting::TinyCpuLimit),
            awaits_lower_memory_limit: awaits(Setting::LowMemoryLimit),
            ..Resources::default()
        }
    }

    fn time_with_low_memory(&self, member: &SimMember, now: i64) -> i64 {
        match (self.applied.get(&member.uid), &member.process) {
            (Some((Setting::LowMemoryLimit, changed)), State::Running { since }) => now - changed.max(since),
            _ => 0,
        }
    }

    pub fn observe(&self, member: &SimMember) -> InPlace {
        let (current, changed) = self.applied.get(&member.uid).copied().unzip();
        let due = match (current.unwrap_or_default(), self.desired) {
            (current, desired) if current == desired => None,
            (_, Setting::TinyCpuLimit | Setting::LowMemoryLimit) => Some(InPlaceChange::FewerResources),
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
        self.in_place.last_update = self.in_place.desired;
        Ok(())
    }

    /// Applies the members' settings to the true state.
    pub fn apply_settings(&mut self) {
        for member in &mut self.members {
            if self.in_place.time_with_low_memory(member, self.now) >= KILLED_AFTER {
                member.stop_process(self.now, 1, "");
                self.in_place.killed.insert(member.uid, self.now);
            }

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
    model.policy.ca_lifetime *= 1000;
    model.policy.certificate_lifetime *= 1000;
    model.desired.size = ClusterSize::new(size).unwrap();
    assert_eq!(stall(&mut model, None).unwrap(), None, "the cluster forms");
    model
}

/// Makes a harmful edit and corrects it, while probes fail and the operator crashes.
fn edit_and_correct(seed: u64, hides_updates: bool) -> Result<(), Violation> {
    let mut model = formed(seed, [3, 5][seed as usize % 2]);
    model.in_place.hides_updates = hides_updates;
    for (round, harmful) in [Setting::TinyCpuLimit, Setting::BlockedLabel, Setting::LowMemoryLimit]
        .into_iter()
        .enumerate()
    {
        model.in_place.edit(harmful);
        model.faulty = true;
        with_faults(&mut model, None, Model::stop_operator)?;
        assert_eq!(model.in_place.last_update, harmful, "seed {seed}");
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
