//! Carries out the actions, and tells the model about them.

use std::{collections::BTreeMap, fs, path::PathBuf, time::Instant};

use etcd_client::{Compare, CompareOp, DeleteOptions, Error, PutOptions, Txn, TxnOp};
use quorate_test::{
    HANG_TIMEOUT,
    clock::Clock,
    corruption::{WRITTEN, corrupt},
    tree,
};
use quorate_util::files;
use rustix::process::Signal;
use tempfile::TempDir;
use tonic::Code;

use super::{
    actions::{Action, Edit, Tls, Victim},
    bad_days::ROOMY,
    clients::Caller,
    failure::{Checked, Failure, Kind},
    model::{Data, Model},
    site::{Manifest, PREFIX, Site, VERSIONS, copy},
};
use crate::bad_input::Mounted;

pub struct Administrator {
    pub production: Site,
    pub model: Model,
    /// The IDs that production has had, oldest first.
    pub cluster_ids: Vec<String>,
    /// The long-running client of each user.
    pub running: BTreeMap<&'static str, Caller>,
    /// The files with the private keys, and the public keys.
    pub keys: [(String, String); 2],
    /// The manifest, the model's state and the cluster ID of the disk image.
    pub disk: Option<(Manifest, usize, Option<String>)>,
    /// Makes each value and password unique.
    counter: usize,
    /// Whether an object in the store was damaged.
    pub has_damage: bool,
    /// The leader at the last time that `quorate up` was restarted to record it, and the ID of that process.
    pub recorded_leader: Option<(String, u32)>,
    /// Production's clock, if it is to jump.
    clock: Option<Clock>,
    /// The file system of `safe`, if it is to fill up.
    _mounted: Option<Mounted>,
    /// What outlives a total loss.
    safe: TempDir,
}

/// Plays a sequence on a new cluster. A failure comes with the number of actions that led to it.
pub fn run(actions: &[Action]) -> Result<(), (usize, Failure)> {
    let mut admin = Administrator::new(actions);
    let start = Instant::now();
    let mut played = 0;
    while let Some(Action::Set(edit)) = actions.get(played) {
        admin.edit(*edit);
        played += 1;
    }

    let result = admin.create().and_then(|()| {
        actions[played..].iter().try_for_each(|action| {
            played += 1;
            println!(
                "  {:4} s  revision {:<11} {action:?}",
                start.elapsed().as_secs(),
                admin.model.now().revision
            );
            admin.act(*action)?;
            admin.check()
        })
    });

    result.map_err(|mut failure| {
        let log = admin.production.up.log();
        let last: Vec<_> = log.lines().skip(log.lines().count().saturating_sub(25)).collect();
        failure.details += &format!("\n{}\n{}", admin.listing(), last.join("\n"));
        (played, failure)
    })
}

impl Administrator {
    fn new(actions: &[Action]) -> Self {
        let safe = tempfile::tempdir().unwrap();
        let keygen = tree::tool("age").with_file_name("age-keygen");
        let _mounted = actions.contains(&Action::FillStore).then(|| Mounted::new(safe.path(), ROOMY));
        let clock = actions
            .iter()
            .any(|action| matches!(action, Action::JumpClock(_)))
            .then(Clock::find);

        let keys = ["first.key", "second.key"].map(|name| {
            let file = safe.path().join(name).display().to_string();
            assert!(tree::run(&keygen, &["-o", &file]).status.success());
            let recipient = String::from_utf8(tree::run(&keygen, &["-y", &file]).stdout).unwrap();
            (file, recipient.trim().to_owned())
        });

        fs::create_dir(safe.path().join("store")).unwrap();
        let mut production =
            Site::new(Manifest { store: Some(safe.path().join("store")), ..Manifest::default() });
        production.up.environment.extend(clock.iter().flat_map(Clock::environment));

        Self {
            production,
            model: Model::default(),
            cluster_ids: Vec::new(),
            running: BTreeMap::new(),
            keys,
            disk: None,
            counter: 0,
            has_damage: false,
            recorded_leader: None,
            clock,
            _mounted,
            safe,
        }
    }

    pub fn set_clock(&self, offset: i64) {
        self.clock.as_ref().unwrap().set(offset);
    }

    pub fn safe(&self, name: &str) -> PathBuf {
        self.safe.path().join(name)
    }

    fn unique(&mut self) -> String {
        self.counter += 1;
        format!("unique-{}", self.counter)
    }

    fn create(&mut self) -> Checked {
        self.production.write_manifest();
        self.production.start()?;
        self.model.began(1, Data::new());
        self.check()
    }

    fn act(&mut self, action: Action) -> Checked {
        match action {
            Action::Set(edit) => self.apply(edit),
            Action::Write(count) => (0..count).try_for_each(|_| self.write()),
            Action::DeleteMany(count) => self.delete_many(count),
            Action::GrantLease => {
                let lease = self.production.call(async |etcd| etcd.lease_grant(86_400, None).await)?.id();
                (0..2).try_for_each(|number| self.put(format!("{PREFIX}leased/{lease}/{number}"), lease))
            }
            Action::RevokeLease => self.revoke_lease(),
            Action::ExpireLease => self.expire_lease(),
            Action::Compact => {
                self.catch_up()?;
                let revision = self.model.now().revision;
                self.model.compacted();
                self.production
                    .call(async |etcd| done_if(Code::OutOfRange, etcd.compact(revision, None).await))
            }
            Action::ChangeAdminPassword if self.production.manifest.admin_logs_in() => {
                self.change_admin_password()
            }
            Action::RotateCertificates if self.production.manifest.tls != Tls::Off => {
                self.rotate_certificates()
            }
            Action::ChangeAdminPassword | Action::RotateCertificates => Ok(()),
            Action::Backup => self.back_up(),
            Action::BackupElsewhere => {
                let other = tempfile::tempdir().unwrap();
                self.production
                    .succeed(&["backup", "--to", other.path().to_str().unwrap()])
                    .map(drop)
            }
            Action::LoseStore => {
                let name = self.unique();
                fs::rename(self.safe("store"), self.safe(&name)).unwrap();
                fs::create_dir_all(self.safe("store")).unwrap();
                self.model.lost_store();
                Ok(())
            }
            Action::Drill { at, marked } => self.catch_up().and_then(|()| self.drill(at, marked)),
            Action::Restore { at, stopped } => self.restore_in_place(at, stopped),
            Action::Undo(at) => self.undo(at),
            Action::SaveDisk => {
                self.stop()?;
                copy(&self.production.up.dir(), &self.safe("disk"));
                let Site { manifest, ready, .. } = &self.production;
                self.disk = Some((manifest.clone(), self.model.index(), ready.cluster_id.clone()));
                self.production.start()
            }
            Action::RollBackDisk => self.roll_back(),
            Action::LoseMajority => self.recover(),
            Action::LoseEverything { trial, then } => self.lose_everything(trial, then),
            Action::Sleep => {
                self.set_asleep(true)?;
                self.set_asleep(false)
            }
            Action::Kill(victim) => self.kill(victim),
            Action::JumpClock(hours) => self.jump_clock(hours),
            Action::Damage { segment } => self.damage(segment),
            Action::FillStore => self.fill_store(),
            Action::Downgrade => self.downgrade(),
            Action::DrillFromManifest { at, again } => {
                self.catch_up().and_then(|()| self.drill_from_manifest(at, again))
            }
            Action::Choose => self.choose(),
            Action::RefreshStaging => self.refresh_staging(),
            Action::Corrupt => self.corrupt(),
            Action::CorruptAndReplaceFollower => {
                let leader = self.corrupt_leader()?;
                let follower = self.production.up.names().into_iter().find(|name| *name != leader).unwrap();
                self.production.replace(&follower)
            }
            Action::Impair(position, how) => self.impair(position, how),
            Action::LoseMembers => self.lose_members(),
            Action::ChurnUsers => self.churn_users(),
            Action::BootstrapFromFailingStore => self.bootstrap_from_failing_store(),
        }
    }

    fn set_asleep(&mut self, asleep: bool) -> Checked {
        self.production.manifest.asleep = asleep;
        self.production.write_manifest();

        let site = &self.production;
        site.wait("the members follow spec.asleep", |status| {
            status.is("Asleep") == asleep && site.up.processes().is_empty() == asleep
        })?;
        Ok(())
    }

    fn edit(&mut self, edit: Edit) {
        let password = self.unique();
        let file = self.safe("app-password");
        let manifest = &mut self.production.manifest;
        match edit {
            Edit::ChangeLog(on) => {
                manifest.change_log = on;
                if !on {
                    self.model.logged = None;
                }
            }
            Edit::Auth(on) => manifest.auth = on,
            Edit::Tls(tls) => manifest.tls = tls,
            Edit::Encryption(key) => manifest.recipient = key.map(|index| self.keys[index].1.clone()),
            Edit::SecondUser(exists) => manifest.second_user = exists,
            Edit::UserPassword => files::write(manifest.password_file.insert(file), &password).unwrap(),
            Edit::Upgrade if manifest.version + 1 < VERSIONS.len() => {
                manifest.version += 1;
                // The etcd of the image could not read the newer backups.
                self.disk = None;
            }
            Edit::Upgrade => {}
        }

        manifest.auth |= manifest.tls == Tls::ServerOnly;
    }

    pub fn apply(&mut self, edit: Edit) -> Checked {
        let before = self.production.manifest.clone();
        let generation = self.production.status().observed_generation;
        self.edit(edit);
        let site = &self.production;
        site.write_manifest();

        if edit == Edit::UserPassword {
            let read = |file: PathBuf| fs::read(file).ok();
            site.wait("the password is published", |_| {
                read(site.up.dir().join("users/app/password")) == read(self.safe("app-password"))
            })?;
        } else if site.manifest != before {
            site.wait("the edit is accepted", |status| status.observed_generation > generation)?;
        }
        Ok(())
    }

    fn put(&mut self, key: String, lease: i64) -> Checked {
        let value = self.unique();
        let options = Some(PutOptions::new().with_lease(lease));
        let response = self
            .production
            .call(async |etcd| etcd.put(&*key, &*value, options.clone()).await)?;
        self.model
            .wrote(response.header().unwrap().revision(), |data| _ = data.insert(key, (value, lease)));
        Ok(())
    }

    fn delete(&mut self, prefix: &str) -> Checked {
        let response = self
            .production
            .call(async |etcd| etcd.delete(prefix, Some(DeleteOptions::new().with_prefix())).await)?;
        self.model.wrote(response.header().unwrap().revision(), |data| {
            data.retain(|key, _| !key.starts_with(prefix))
        });
        Ok(())
    }

    pub fn write(&mut self) -> Checked {
        let key = |number: usize| format!("{PREFIX}{}/{:02}", ["config", "orders"][number % 2], number % 23);
        if self.counter % 5 == 4 {
            self.delete(&key(self.counter - 3))?;
        }
        self.put(key(self.counter), 0)
    }

    /// Damages the value of the key `price` on the leader, and returns that member's name.
    fn corrupt_leader(&mut self) -> Checked<String> {
        let price = format!("{PREFIX}price");
        let response = self.production.call(async |etcd| etcd.put(&*price, WRITTEN, None).await)?;
        self.model.wrote(response.header().unwrap().revision(), |data| {
            _ = data.insert(price.clone(), (WRITTEN.into(), 0))
        });
        self.catch_up()?;

        let leader = self.production.status().leader.unwrap();
        corrupt(&self.production.up.member_dir(&leader).join("data"), "wrong");
        Ok(leader)
    }

    fn corrupt(&mut self) -> Checked {
        let leader = self.corrupt_leader()?;
        let [price, order] = ["price", "order"].map(|name| format!("{PREFIX}{name}"));
        let put = |value| [TxnOp::put(&*order, value, None)];
        let txn = Txn::new()
            .when([Compare::value(&*price, CompareOp::Equal, WRITTEN)])
            .and_then(put("paid"))
            .or_else(put("refused"));
        let response = self.production.call(async |etcd| etcd.txn(txn.clone()).await)?;
        self.model
            .wrote(response.header().unwrap().revision(), |data| _ = data.insert(order, ("paid".into(), 0)));

        // A recorder that changes its member compares only the end of the log.
        (0..300).try_for_each(|_| self.write())?;
        self.catch_up()?;

        self.production.replace(&leader)?;
        self.catch_up()
    }

    fn delete_many(&mut self, count: usize) -> Checked {
        let prefix = format!("{PREFIX}many/");
        let puts: Vec<_> = (0..count)
            .map(|number| TxnOp::put(format!("{prefix}{number:020}"), "", None))
            .collect();
        for batch in puts.chunks(128) {
            self.production.call(async |etcd| etcd.txn(Txn::new().and_then(batch)).await)?;
        }

        self.delete(&prefix)?;
        self.store_now()
    }

    fn revoke_lease(&mut self) -> Checked {
        let Some(lease) = self
            .model
            .now()
            .data
            .values()
            .map(|(_, lease)| *lease)
            .find(|lease| *lease != 0)
        else {
            return Ok(());
        };

        self.production
            .call(async |etcd| done_if(Code::NotFound, etcd.lease_revoke(lease).await))?;
        self.model
            .wrote(self.production.settle()?.0, |data| data.retain(|_, (_, other)| *other != lease));
        Ok(())
    }

    fn expire_lease(&mut self) -> Checked {
        let key = format!("{PREFIX}brief");
        self.production.call(async |etcd| {
            let lease = etcd.lease_grant(2, None).await?.id();
            etcd.put(&*key, "", Some(PutOptions::new().with_lease(lease))).await
        })?;

        let revision = Kind::WrongData.unless_within(HANG_TIMEOUT, || {
            let found = self
                .production
                .call(async |etcd| etcd.get(&*key, None).await)
                .map_err(|failure| failure.details)?;
            if found.count() != 0 {
                return Err("the lease did not expire".to_owned());
            }
            Ok(found.header().unwrap().revision())
        })?;

        self.model.wrote(revision, |_| {});
        self.store_now()
    }

    /// Stores the current state, so that `latest` cannot mean a state within an action, which the model lacks.
    fn store_now(&mut self) -> Checked {
        if self.production.manifest.change_log {
            self.catch_up()
        } else {
            self.back_up()
        }
    }

    pub fn back_up(&mut self) -> Checked {
        self.production.succeed(&["backup"])?;
        self.model.stored(false);
        Ok(())
    }

    /// Stops production, which uploads the rest of the change log.
    pub fn stop(&mut self) -> Checked {
        self.production.stop()?;
        self.catch_up()
    }

    fn change_admin_password(&mut self) -> Checked {
        let password = self.unique();
        self.production
            .call(async |etcd| etcd.user_change_password("quorate-admin", &*password).await)?;
        files::write_private(&self.production.up.dir().join("login/password"), &password).unwrap();
        Ok(())
    }

    fn rotate_certificates(&mut self) -> Checked {
        let site = &self.production;
        let trusted = || fs::read_to_string(site.up.dir().join("tls/ca.crt")).unwrap();
        let before = trusted();
        site.succeed(&["rotate-certificates"])?;
        site.wait("the old CA is gone", |_| !trusted().contains(&before)).map(drop)
    }

    fn roll_back(&mut self) -> Checked {
        let Some((manifest, index, cluster_id)) = self.disk.clone() else {
            return Ok(());
        };

        self.production.cut_power();
        copy(&self.safe("disk"), &self.production.up.dir());
        self.production.manifest = manifest;
        self.model.rolled_back(index);
        // A cluster that was declared to have a successor is back.
        if cluster_id != self.production.ready.cluster_id {
            self.model.has_competitor = true;
            self.model.in_doubt = true;
        }

        // The clients are rolled back with the machine. etcd itself would not respond to a token from its future.
        self.running.clear();
        self.production.start()
    }

    fn kill(&mut self, victim: Victim) -> Checked {
        let site = &mut self.production;
        let leader = site.ready.leader.clone().unwrap();
        match victim {
            Victim::Quorate => site.up.kill(),
            Victim::Everything => site.cut_power(),
            Victim::Leader => site.up.signal_member(&leader, Signal::KILL),
            Victim::Disk => {
                let name = &site.ready.members.iter().find(|member| member.name != leader).unwrap().name;
                site.up.signal_member(name, Signal::STOP);
                site.up.delete_data(name);
                site.up.signal_member(name, Signal::KILL);
                site.wait("the member is replaced", |status| {
                    status.members.iter().all(|member| member.name != *name)
                })?;
            }
            Victim::Backup(milliseconds) => _ = site.run_for(milliseconds as f64 / 1e3, &["backup"]),
        }

        if matches!(victim, Victim::Quorate | Victim::Everything) {
            site.start()
        } else {
            Ok(())
        }
    }
}

/// Treats the error of a request that was already applied as success.
fn done_if<T>(code: Code, response: Result<T, Error>) -> Result<(), Error> {
    match response {
        Err(Error::GRpcStatus(status)) if status.code() == code => Ok(()),
        response => response.map(drop),
    }
}
