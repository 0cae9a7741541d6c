//! The faults and habits that must cost the backups nothing.

use std::thread::sleep;

use jiff::Timestamp;
use quorate_test::{MILLIS, SECONDS};
use rustix::process::Signal;

use super::{
    actions::{Edit, Impairment, Target},
    failure::{Checked, Kind},
    play::Administrator,
};
use crate::backups::manifests;

/// How many seconds a member is impaired. The recorder uploads at least once meanwhile.
const DURATION: usize = 14;

impl Administrator {
    /// Writes while a member is impaired. Every revision must stay restorable, and every time unless the recorder has lost
    /// its source. `position` counts the members, the leader first.
    pub fn impair(&mut self, position: usize, how: Impairment) -> Checked {
        let may_refuse = self.model.has_competitor || self.model.in_doubt || self.has_damage;
        if !self.production.manifest.change_log || may_refuse {
            return Ok(());
        }

        let victim = self.choose_victim(position)?;
        let mut moments = Vec::new();
        for second in 0..DURATION {
            let up = &self.production.up;
            match how {
                Impairment::Freeze if second == 0 => up.signal_member(&victim, Signal::STOP),
                Impairment::Kill if second == 0 => up.signal_member(&victim, Signal::KILL),
                Impairment::Freeze | Impairment::Kill => {}
                Impairment::Slow => {
                    up.signal_member(&victim, Signal::CONT);
                    sleep(MILLIS(50));
                    up.signal_member(&victim, Signal::STOP);
                }
            }

            self.write()?;
            sleep(SECONDS(1));
            moments.push(self.model.now().revision.to_string());
            if position > 0 {
                moments.push(Timestamp::now().to_string());
            }
        }
        if how != Impairment::Kill {
            self.production.up.signal_member(&victim, Signal::CONT);
        }

        self.write()?;
        self.catch_up()?;
        moments.iter().try_for_each(|moment| self.preview(moment))
    }

    /// Makes the leader the recorder's source, and sends the administrator's requests to another member than the victim.
    fn choose_victim(&mut self, position: usize) -> Checked<String> {
        let site = &mut self.production;
        let leader = site.ready.leader.clone().unwrap();
        if self.recorded_leader.as_ref() != Some(&(leader.clone(), site.up.pid())) {
            site.up.kill();
            site.start()?;
            self.recorded_leader = Some((leader.clone(), site.up.pid()));
            self.write()?;
            self.catch_up()?;
        }

        let members = &mut self.production.ready.members;
        members.sort_by_key(|member| member.name != leader);
        let victim = members[position].name.clone();
        members.sort_by_key(|member| member.name == victim);
        Ok(victim)
    }

    fn preview(&self, at: &str) -> Checked {
        let mut arguments = vec!["restore", "--dry-run", "--at", at];
        arguments.extend(self.keys.iter().flat_map(|(file, _)| ["--identity", file]));

        let outcome = self.production.run(&arguments);
        if outcome.code == Some(0) {
            Ok(())
        } else {
            Kind::Refused.fail(outcome)
        }
    }

    /// Destroys all members while the recorder lives, which must upload its buffer.
    pub fn lose_members(&mut self) -> Checked {
        if !self.production.manifest.change_log {
            return Ok(());
        }

        self.catch_up()?;
        (0..14).try_for_each(|_| self.write())?;
        // The recorder has to receive the last write.
        sleep(SECONDS(2));

        let up = &self.production.up;
        let names = up.names();
        for name in &names {
            up.signal_member(name, Signal::STOP);
            up.delete_data(name);
        }
        names.iter().for_each(|name| up.signal_member(name, Signal::KILL));

        self.catch_up()?;
        self.restore_in_place(Target::Latest, true)
    }

    /// Changes the users after each backup that the last change has caused. Only one of those backups may stay.
    pub fn churn_users(&mut self) -> Checked {
        if !self.production.manifest.change_log || !self.production.manifest.auth || self.model.has_competitor
        {
            return Ok(());
        }

        self.production
            .wait("the users are backed up", |status| status.is("BackedUp"))?;
        let before = manifests(&self.safe("store")).len();
        for _ in 0..3 {
            let last = self.production.status().backup.unwrap().place;
            self.apply(Edit::SecondUser(!self.production.manifest.second_user))?;
            self.production.wait("the change is backed up", |status| {
                status.is("BackedUp") && status.backup.as_ref().is_some_and(|backup| backup.place != last)
            })?;
        }

        Kind::GrowingStore.unless_within(SECONDS(30), || {
            let after = manifests(&self.safe("store")).len();
            if after > before + 1 {
                return Err(format!("the store has grown from {before} to {after} backups"));
            }
            Ok(())
        })
    }
}
