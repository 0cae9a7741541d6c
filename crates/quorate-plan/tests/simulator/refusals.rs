//! The membership changes that etcd rejects immediately, following `--strict-reconfig-check`.

use crate::{
    etcd::{Change, Entry, Etcd},
    model::SimMember,
};

impl Etcd {
    fn connected(&self, from: &SimMember, to: &SimMember, now: i64) -> bool {
        from.uid == to.uid || (to.joined && self.linked(from, to) && now - from.linked.max(to.linked) >= 5000)
    }

    /// Returns etcd's error for a change, or `None` if etcd accepts it.
    pub fn refuses(
        &self,
        change: &Change,
        leader: &SimMember,
        members: &[SimMember],
        now: i64,
    ) -> Option<&'static str> {
        let standing = |uid: u32| members.iter().find(|member| member.uid == uid);
        let voters = || self.entries.iter().filter(|entry| !entry.learner);
        let connected = |uid: u32| standing(uid).is_some_and(|member| self.connected(leader, member, now));
        match change {
            Change::Add { url, .. } => {
                if self.entries.iter().any(|entry| entry.url == *url) {
                    Some("Peer URLs already exists")
                } else if self.learners() > 0 {
                    Some("too many learner members in cluster")
                } else {
                    (!voters().all(|entry| connected(entry.uid))).then_some("unhealthy cluster")
                }
            }
            Change::Promote(id) => {
                let entry = self.entries.iter().find(|entry| entry.id == *id);
                let Some(entry) = entry else {
                    return Some("member not found");
                };
                let matched = standing(entry.uid).map_or(0, |member| member.log.common(&leader.log));
                if !entry.learner {
                    Some("can only promote a learner member")
                } else {
                    (entry.name.is_empty() || matched * 10 < leader.log.len() * 9)
                        .then_some("can only promote a learner member which is in sync with leader")
                }
            }
            Change::Remove(id) => {
                let entry = self.entries.iter().find(|entry| entry.id == *id)?;
                let linked = standing(entry.uid).is_some_and(|p| p.joined && self.linked(leader, p));
                if entry.learner || (!linked && entry.uid != leader.uid) {
                    return None;
                }
                let active = voters().filter(|entry| connected(entry.uid)).count();
                (active < 2 + (self.voters() - 1) / 2).then_some("unhealthy cluster")
            }
            Change::Update { id, url } => {
                if self.entries.iter().all(|entry| entry.id != *id) {
                    Some("member not found")
                } else {
                    let taken = |entry: &Entry| entry.url == *url && entry.id != *id;
                    self.entries.iter().any(taken).then_some("Peer URLs already exists")
                }
            }
        }
    }
}
