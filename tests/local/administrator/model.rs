//! What the administrator knows: every state that production had, and which of them the store must be able to return.
//! The model has no timelines, so that it shares no reasoning with the code under test.

use std::collections::BTreeMap;

use jiff::Timestamp;

use super::actions::Target;

/// The value and the lease of each key.
pub type Data = BTreeMap<String, (String, i64)>;

#[derive(Clone, Default)]
pub struct State {
    pub revision: i64,
    pub data: Data,
    /// A time at which production had this state, after it was stored.
    time: Option<Timestamp>,
    /// Whether the administrator may ask for it: an action ended with it, and no rollback or loss has abandoned it.
    named: bool,
    /// Whether it was backed up or recorded. The store may have other states too.
    stored: bool,
}

/// The fields that are indexes refer to `states`.
#[derive(Default)]
pub struct Model {
    /// In the order of time. A restore or a rollback appends the state that it returns to.
    states: Vec<State>,
    /// The oldest state that `latest` may return.
    floor: usize,
    /// The oldest state in etcd's own history.
    history: usize,
    /// The state since which the change log has been on.
    pub logged: Option<usize>,
    /// Whether the store has a backup of production.
    pub protected: bool,
    /// Whether the store has another history that nobody has declared to be a drill or to have ended.
    pub has_competitor: bool,
    /// Whether production itself may not be the history that is meant.
    pub in_doubt: bool,
}

/// What a restore is meant to return.
pub struct Meant {
    /// The value for `--at`.
    pub at: String,
    /// The time to try first. It may be refused, because the model cannot know whether the recorder was delayed.
    pub time: Option<Timestamp>,
    /// The states that are right, with their indexes.
    pub states: Vec<(usize, State)>,
    pub in_store: bool,
    pub in_history: bool,
}

impl Model {
    pub fn index(&self) -> usize {
        self.states.len() - 1
    }

    pub fn now(&self) -> &State {
        self.states.last().unwrap()
    }

    pub fn wrote(&mut self, revision: i64, change: impl FnOnce(&mut Data)) {
        let mut data = self.now().data.clone();
        change(&mut data);
        if revision != self.now().revision || data != self.now().data {
            self.states.push(State { revision, data, ..State::default() });
        }
    }

    pub fn action_ended(&mut self) {
        self.states.last_mut().unwrap().named = true;
    }

    /// Notes that the store has the current state, and with a change log all since that began.
    pub fn stored(&mut self, by_log: bool) {
        let index = self.index();
        let first = if by_log {
            *self.logged.get_or_insert(index)
        } else {
            index
        };
        for state in &mut self.states[first..] {
            state.stored = true;
        }

        self.states[index].time.get_or_insert_with(Timestamp::now);
        self.floor = index;
        self.protected = true;
    }

    pub fn compacted(&mut self) {
        self.history = self.index();
    }

    /// Notes that production continues with this data, without the history before it.
    pub fn began(&mut self, revision: i64, data: Data) {
        self.states.push(State { revision, data, ..State::default() });
        self.history = self.index();
        self.logged = None;
    }

    /// Notes a restore of production. What it has undone must never return as `latest`.
    pub fn restored(&mut self, revision: i64, data: Data) {
        self.began(revision, data);
        self.floor = self.index();
        self.in_doubt = false;
    }

    pub fn abandon_after(&mut self, index: usize) {
        for state in &mut self.states[index + 1..] {
            state.named = false;
        }
    }

    /// Notes the rollback of a disk, which the store learns of only with the next backup or recording.
    pub fn rolled_back(&mut self, index: usize) {
        self.abandon_after(index);
        let State { revision, data, .. } = self.states[index].clone();
        self.began(revision, data);
    }

    pub fn lost_store(&mut self) {
        for state in &mut self.states {
            state.stored = false;
        }
        self.floor = self.index();
        self.logged = None;
        self.protected = false;
        self.has_competitor = false;
        self.in_doubt = false;
    }

    /// Notes that the store may not be able to return the states from this revision on.
    pub fn lost_from(&mut self, revision: i64) {
        for state in &mut self.states {
            if state.revision >= revision {
                state.stored = false;
            }
        }
        self.logged = None;
    }

    pub fn meant(&self, target: Target) -> Meant {
        let all = || self.states.iter().enumerate();
        let choose = |back: usize, is_eligible: fn(&State) -> bool| {
            all()
                .rev()
                .filter(|(_, state)| state.named && is_eligible(state))
                .take(back + 1)
                .last()
        };
        let chosen = match target {
            Target::Latest => None,
            Target::Revision(back) => choose(back, |_| true),
            Target::Stored(back) => choose(back, |state| state.stored),
            Target::Time(back) => choose(back, |state| state.time.is_some()),
        };

        match chosen {
            Some((index, state)) => Meant {
                at: state.revision.to_string(),
                time: if matches!(target, Target::Time(_)) {
                    state.time
                } else {
                    None
                },
                states: vec![(index, state.clone())],
                in_store: state.stored,
                in_history: index >= self.history,
            },
            None => Meant {
                at: "latest".into(),
                time: None,
                states: all().skip(self.floor).map(|(index, state)| (index, state.clone())).collect(),
                in_store: self.protected,
                in_history: false,
            },
        }
    }

    /// Describes data that should have been `expected`.
    pub fn mismatch(&self, found: &Data, expected: &Data) -> String {
        let right = expected.iter().filter(|(key, value)| found.get(*key) == Some(value)).count();
        let extra: Vec<_> = found.keys().filter(|key| !expected.contains_key(*key)).take(5).collect();
        let origin = match self.states.iter().rfind(|state| state.data == *found) {
            Some(state) => format!("production had this data at revision {}", state.revision),
            None => "production never had this data".to_owned(),
        };
        format!("{right} of {} keys are right, unexpected keys: {extra:?}; {origin}", expected.len())
    }
}
