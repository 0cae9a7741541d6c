//! The actions that restore data. Each must return what was meant, or refuse for a reason that the model confirms.

use quorate_util::files;
use serde_json::json;

use super::{
    actions::{Comeback, Target},
    failure::{Checked, Kind},
    model::{Data, Meant},
    play::Administrator,
    site::{Manifest, Outcome, PREFIX, Site, copy},
};

/// Asks for a state, and becomes more specific after each justified refusal. `attempt` receives the values for `--at`
/// and `--timeline`. If the model finds the store ambiguous, `own` has production's cluster IDs, for choosing among the
/// timelines that a refusal lists. Returns `None` if the state is out of reach.
fn request_state(
    meant: &Meant,
    own: Option<&[String]>,
    mut attempt: impl FnMut(&str, Option<&str>) -> Checked<Outcome>,
) -> Checked<Option<Outcome>> {
    let mut refusals = String::new();
    for at in meant.time.map(|time| time.to_string()).into_iter().chain([meant.at.clone()]) {
        let mut outcome = attempt(&at, None)?;
        if outcome.code == Some(3)
            && let Some(timeline) = own.and_then(|own| newest_timeline(own, &outcome.transcript))
        {
            println!("          ambiguous, choosing timeline {timeline}");
            refusals += &outcome.to_string();
            outcome = attempt(&at, Some(&timeline))?;
        }

        match outcome.code {
            Some(0) => return Ok(Some(outcome)),
            // Damage inside an object shows only while it is read.
            Some(1) if outcome.transcript.contains("Without it, ") => refusals += &outcome.to_string(),
            Some(3 | 4) => refusals += &outcome.to_string(),
            _ => return Kind::Command.fail(outcome),
        }
        println!("          refused: {:.200}", outcome.transcript.lines().nth(1).unwrap_or_default());
    }

    if meant.in_store {
        Kind::Refused.fail(refusals)
    } else {
        Ok(None)
    }
}

/// Returns the newest timeline of these clusters that the output of a command names.
pub fn newest_timeline(cluster_ids: &[String], output: &str) -> Option<String> {
    cluster_ids.iter().rev().find_map(|id| {
        let words = output.split(|letter: char| !letter.is_alphanumeric() && letter != '-');
        words
            .filter(|word| word.starts_with(id))
            .max_by_key(|word| (word.len(), *word))
            .map(str::to_owned)
    })
}

impl Administrator {
    fn restore(
        &self,
        site: &Site,
        meant: &Meant,
        ambiguous: bool,
        flags: &[&str],
    ) -> Checked<Option<Outcome>> {
        request_state(meant, ambiguous.then_some(&self.cluster_ids), |at, timeline| {
            let mut arguments = [&["restore", "--yes", "--at", at], flags].concat();
            arguments.extend(self.keys.iter().flat_map(|(file, _)| ["--identity", file]));
            arguments.extend(timeline.into_iter().flat_map(|timeline| ["--timeline", timeline]));
            Ok(site.run(&arguments))
        })
    }

    /// Restores into a directory that has no cluster. `intent` is `--drill` or `--supersede`.
    pub fn restore_new(&self, site: &Site, meant: &Meant, intent: Option<&str>) -> Checked<Option<Outcome>> {
        self.restore_from_store(site, meant, intent, self.model.has_competitor)
    }

    /// Like [`Self::restore_new`]. Names a timeline after a refusal only if the store may be `ambiguous`.
    pub fn restore_from_store(
        &self,
        site: &Site,
        meant: &Meant,
        intent: Option<&str>,
        ambiguous: bool,
    ) -> Checked<Option<Outcome>> {
        let store = self.safe("store");
        let port = site.up.port.to_string();
        let mut flags = vec!["--from", store.to_str().unwrap(), "--port", &port];
        flags.extend(intent);
        self.restore(site, meant, ambiguous, &flags)
    }

    /// Returns the index of the meant state that has this data.
    pub fn identify(&self, meant: &Meant, data: &Data, outcome: &Outcome) -> Checked<usize> {
        match meant.states.iter().find(|(_, state)| state.data == *data) {
            Some((index, _)) => Ok(*index),
            None => Kind::WrongData
                .fail(format!("{}\n{outcome}", self.model.mismatch(data, &meant.states[0].1.data))),
        }
    }

    /// Prepares another directory with the saved admin password.
    pub fn copy_site(&self, manifest: Manifest) -> Site {
        let site = Site::new(Manifest { bootstrap: None, ..manifest });
        copy(&self.safe("login"), &site.up.dir().join("login"));
        site
    }

    pub fn drill(&mut self, at: Target, marked: bool) -> Checked {
        // Without a backup of production, the copy would be the only history in the store.
        if !self.model.protected {
            return Ok(());
        }

        let meant = self.model.meant(at);
        let mut site = self.copy_site(self.production.manifest.clone());
        let Some(outcome) = self.restore_new(&site, &meant, marked.then_some("--drill"))? else {
            return Ok(());
        };

        site.start()?;
        self.identify(&meant, &site.settle()?.1, &outcome)?;
        self.model.has_competitor |= !marked;
        write_and_back_up(&mut site, "drill")
    }

    pub fn drill_from_manifest(&mut self, at: Target, again: bool) -> Checked {
        if !self.model.protected {
            return Ok(());
        }

        let meant = self.model.meant(at);
        let mut site = self.copy_site(self.production.manifest.clone());
        let files = self.keys.each_ref().map(|(file, _)| file);
        let port = site.up.port.to_string();
        let outcome =
            request_state(&meant, self.model.has_competitor.then_some(&self.cluster_ids), |at, timeline| {
                site.manifest.bootstrap = Some(json!({
                    "store": {"url": self.safe("store")}, "at": at, "timeline": timeline, "drill": true,
                    "identity": {"files": files},
                }));
                site.write_manifest();
                Ok(site.run(&["restore", "--port", &port]))
            })?;
        let Some(outcome) = outcome else {
            return Ok(());
        };

        site.start()?;
        self.identify(&meant, &site.settle()?.1, &outcome)?;
        write_and_back_up(&mut site, "drill")?;

        if again {
            let timeline = newest_timeline(&self.cluster_ids, &self.listing()).unwrap();
            let latest = self.model.meant(Target::Latest);
            let outcome = self.restore(&site, &latest, false, &["--timeline", &timeline])?;
            self.identify(&latest, &site.settle()?.1, &outcome.expect("a reachable state is restored"))?;
            write_and_back_up(&mut site, "second try")?;
        }
        Ok(())
    }

    pub fn refresh_staging(&mut self) -> Checked {
        if self.model.has_competitor {
            return Ok(());
        }
        let mut staging = self.copy_site(Manifest { store: None, ..self.production.manifest.clone() });
        staging.start()?;
        staging.settle()?;

        for _ in 0..2 {
            self.write()?;
            self.model.action_ended();
            self.back_up()?;
            let timelines = files::names(&self.safe("store/_/demo")).unwrap();

            let meant = self.model.meant(Target::Latest);
            let outcome = self.restore_from_store(&staging, &meant, None, false)?;
            self.identify(&meant, &staging.settle()?.1, &outcome.expect("a reachable state is restored"))?;
            if files::names(&self.safe("store/_/demo")).unwrap() != timelines {
                return Kind::ChangedStore.fail("staging has added a timeline");
            }
        }
        Ok(())
    }

    pub fn restore_in_place(&mut self, at: Target, stopped: bool) -> Checked {
        if stopped {
            self.stop()?;
        } else if at != Target::Latest {
            self.catch_up()?;
        }

        let meant = self.model.meant(at);
        let outcome = self.restore(&self.production, &meant, self.is_ambiguous_in_place(), &[])?;
        if stopped {
            self.production.start()?;
        }
        let Some(outcome) = outcome else {
            return Ok(());
        };

        let (revision, data) = self.production.settle()?;
        self.identify(&meant, &data, &outcome)?;
        self.replaced(revision, data)
    }

    /// A cluster follows its own history, if the store knows the cluster.
    fn is_ambiguous_in_place(&self) -> bool {
        self.model.in_doubt
    }

    fn replaced(&mut self, revision: i64, data: Data) -> Checked {
        let seen = self.model.now().revision;
        if revision <= seen {
            return Kind::WrongData
                .fail(format!("the cluster is at revision {revision}, but clients have seen {seen}"));
        }

        self.model.restored(revision, data);
        Ok(())
    }

    pub fn undo(&mut self, at: Target) -> Checked {
        self.catch_up()?;

        let mut meant = self.model.meant(at);
        let prefix = format!("{PREFIX}orders/");
        meant.in_store |= meant.in_history;
        for (_, state) in &mut meant.states {
            state.data.retain(|key, _| key.starts_with(&prefix));
            state.data.extend(
                self.model
                    .now()
                    .data
                    .clone()
                    .into_iter()
                    .filter(|(key, _)| !key.starts_with(&prefix)),
            );
        }

        let flags = ["--prefix", &prefix, "--delete-newer"];
        let Some(outcome) = self.restore(&self.production, &meant, self.is_ambiguous_in_place(), &flags)?
        else {
            return Ok(());
        };

        let (revision, found) = self.production.settle()?;
        self.identify(&meant, &found, &outcome)?;
        self.model.wrote(revision, |data| *data = found);
        Ok(())
    }

    pub fn recover(&mut self) -> Checked {
        self.stop()?;
        let site = &mut self.production;
        for member in &site.ready.members[1..] {
            site.up.delete_data(&member.name);
        }

        // After a disk rollback, the store may be ahead of the survivor.
        site.succeed(&["recover", "--yes", "--member", &site.ready.members[0].name])?;
        site.start()?;
        self.model.began(site.settle()?.0, self.model.now().data.clone());
        Ok(())
    }

    pub fn lose_everything(&mut self, trial: Option<Target>, then: Comeback) -> Checked {
        if !self.model.protected {
            return Ok(());
        }

        self.production.cut_power();
        let dir = self.production.up.dir();
        files::create_empty_dir(&dir).unwrap();
        self.production.manifest.bootstrap = None;
        self.production.write_manifest();

        if let Some(at) = trial {
            self.drill(at, false)?;
        }
        if then != Comeback::EmptyFirst {
            copy(&self.safe("login"), &dir.join("login"));
        }

        let meant = self.model.meant(Target::Latest);
        let outcome = match then {
            Comeback::Restore => {
                let outcome = self.restore_new(&self.production, &meant, Some("--supersede"))?;
                self.production.start()?;
                outcome
            }
            Comeback::Bootstrap => self.bootstrap(&meant)?,
            Comeback::EmptyFirst => {
                self.production.start()?;
                self.production.settle()?;
                write_and_back_up(&mut self.production, "heartbeat")?;
                self.restore(&self.production, &meant, true, &[])?
            }
        };

        let (revision, data) = self.production.settle()?;
        let index = self.identify(&meant, &data, &outcome.expect("a reachable state is restored"))?;
        self.model.abandon_after(index);
        // Production has now declared which history continues.
        self.model.has_competitor = false;
        self.replaced(revision, data)
    }

    fn bootstrap(&mut self, meant: &Meant) -> Checked<Option<Outcome>> {
        let files = self.keys.each_ref().map(|(file, _)| file);
        let mut from =
            json!({"store": {"url": self.safe("store")}, "optional": true, "identity": {"files": files}});
        request_state(meant, self.model.has_competitor.then_some(&self.cluster_ids), |_, timeline| {
            if let Some(timeline) = timeline {
                from["timeline"] = timeline.into();
            }
            self.production.manifest.bootstrap = Some(from.clone());
            self.production.write_manifest();
            self.production.try_start()
        })
    }
}

/// Puts a history into the store that no restore of production may return.
fn write_and_back_up(site: &mut Site, key: &str) -> Checked {
    site.call(async |etcd| etcd.put(format!("{PREFIX}{key}"), "", None).await)?;
    site.succeed(&["backup"]).map(drop)
}
