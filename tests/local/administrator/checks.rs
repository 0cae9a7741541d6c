//! What must hold after every action.

use std::fs;

use quorate_backup::{EtcdBinaries, TemporaryEtcd};
use quorate_etcd::KeyRange;
use quorate_plan::MemberName;
use quorate_test::{HANG_TIMEOUT, SECONDS, etcd::binary};

use super::{
    actions::{Target, Tls},
    clients::{Caller, Published, RUNTIME},
    failure::{Checked, Kind},
    model::Data,
    play::Administrator,
    restores::newest_timeline,
    site::{Manifest, PREFIX, Site, VERSIONS, copy},
};
use crate::bad_input::message;

impl Administrator {
    pub fn check(&mut self) -> Checked {
        let (_, data) = self.production.settle()?;
        if data != self.model.now().data {
            return Kind::WrongData.fail(self.model.mismatch(&data, &self.model.now().data));
        }

        self.cluster_ids.extend(self.production.ready.cluster_id.clone());
        self.cluster_ids.dedup();
        self.model.action_ended();
        copy(&self.production.up.dir().join("login"), &self.safe("login"));

        self.check_clients()?;
        if self.production.manifest.change_log {
            self.production.wait("changes are recorded", |status| status.is("Recording"))?;
        }
        if self.model.logged.is_none() {
            self.catch_up()?;
        }
        self.check_backed_up()
    }

    /// Under `Ready`, each user can read and write at every published endpoint.
    fn check_clients(&mut self) -> Checked {
        let dir = self.production.up.dir();
        for &user in self.production.manifest.users() {
            let work = |client: &mut Caller| {
                let (credentials, endpoints) = Published::for_user(&dir, user);
                let key = format!("{PREFIX}absent");
                let at = |url| {
                    // This write adds no revision, so that idle clusters are tested too.
                    client.call(url, &credentials, async |etcd| {
                        etcd.delete(&*key, None).await?;
                        etcd.get(&*key, None).await.map(drop)
                    })
                };
                endpoints
                    .trim()
                    .split(',')
                    .try_for_each(at)
                    .map_err(|error| format!("user {user}: {error}"))
            };

            let running = self.running.entry(user).or_default();
            let mut new = Caller::default();
            Kind::RunningClient.unless_within(SECONDS(45), || work(running))?;
            Kind::NewClient.unless_within(SECONDS(45), || work(&mut new))?;
            // The newest token is the one that a restore is most likely to break.
            running.adopt_token(&new);
        }
        Ok(())
    }

    /// Under `BackedUp`, a restore of the latest state into a new directory returns production's data, without a choice.
    fn check_backed_up(&mut self) -> Checked {
        // Quorate learns of a lost store only at its next check.
        let backed_up = Kind::FalselyBackedUp.unless_within(HANG_TIMEOUT, || {
            let status = self.production.status();
            let is_backed_up = status.is("BackedUp");
            if !is_backed_up
                && !self.model.has_competitor
                && message(&status, "BackedUp").contains("backup choose")
            {
                return Err("the status asks for a choice that was declared".to_owned());
            }
            if is_backed_up && !self.model.protected && !self.listing().contains("restorable") {
                return Err("the store has no backup".to_owned());
            }
            Ok(is_backed_up)
        })?;
        if !backed_up {
            return Ok(());
        }

        let mut meant = self.model.meant(Target::Latest);
        meant.in_store = true;
        let site = self.copy_site(Manifest { store: None, ..self.production.manifest.clone() });
        // Nor does it learn of a competitor any sooner.
        let restored = Kind::FalselyBackedUp.unless_within(HANG_TIMEOUT, || {
            match self.restore_from_store(&site, &meant, None, false) {
                Err(failure) if self.model.has_competitor && failure.kind == Kind::Refused => {
                    if self.production.status().is("BackedUp") {
                        Err(failure.details)
                    } else {
                        Ok(Ok(None))
                    }
                }
                result => Ok(result),
            }
        })??;
        let Some(outcome) = restored else {
            return Ok(());
        };

        let (data, users) = read_stopped(&site);
        self.identify(&meant, &data, &outcome)?;

        let manifest = &self.production.manifest;
        let issuer = |site: &Site| fs::read(site.up.dir().join("tls/authorities/client/issuer")).ok();
        let has_former_ca = manifest.tls != Tls::Off
            && outcome.stdout.contains("client CA")
            && issuer(&site) != issuer(&self.production);
        let has_former_users =
            manifest.change_log && users.iter().any(|user| user == "second") != manifest.second_user;
        if !has_former_ca && !has_former_users {
            return Ok(());
        }

        // Quorate compares the access only once it has checked the backup.
        Kind::FormerAccess.unless_within(SECONDS(45), || {
            let status = self.production.status();
            match &status.backup {
                Some(backup) if status.is("BackedUp") && outcome.stdout.contains(&backup.place) => {
                    Err(format!("former CA: {has_former_ca}, former users: {has_former_users}\n{outcome}"))
                }
                _ => Ok(()),
            }
        })
    }

    pub fn listing(&self) -> String {
        self.production
            .run(&["backup", "list", "--from", self.safe("store").to_str().unwrap()])
            .stdout
    }

    /// With a change log, waits until `quorate backup list` shows the current revision as restorable.
    pub fn catch_up(&mut self) -> Checked {
        if !self.production.manifest.change_log {
            return Ok(());
        }

        let revision = self.model.now().revision.to_string();
        Kind::NotRecorded.unless_within(SECONDS(150), || {
            let listing = self.listing();
            let timeline = newest_timeline(&self.cluster_ids, &listing);
            let mut own = listing
                .lines()
                .filter(|line| line.split_whitespace().nth(1) == timeline.as_deref());
            let reaches = |line: &str| {
                let range = line.split_whitespace().skip_while(|word| *word != "restorable").nth(1);
                range.and_then(|range| range.rsplit('-').next()) == Some(&revision)
            };
            if own.any(reaches) {
                Ok(())
            } else {
                Err(format!("revision {revision} is not restorable"))
            }
        })?;

        self.model.stored(true);
        Ok(())
    }
}

/// Reads the data and the users of a restored directory with a single etcd, which is much cheaper than starting its cluster.
fn read_stopped(site: &Site) -> (Data, Vec<String>) {
    let member = fs::read_dir(site.up.dir().join("members")).unwrap().next().unwrap().unwrap();
    let name = MemberName(member.file_name().into_string().unwrap());
    let binaries = EtcdBinaries::locate(&binary(VERSIONS[site.manifest.version]).path).unwrap();

    RUNTIME.block_on(async {
        let flags = ["--heartbeat-interval=20", "--election-timeout=100"];
        let etcd = TemporaryEtcd::start(&binaries, &name, &member.path(), &flags).await.unwrap();
        let (.., page) = etcd
            .client()
            .page(&KeyRange::from_prefix(PREFIX.as_bytes()), 0, 1000)
            .await
            .unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        let data = page
            .entries
            .into_iter()
            .map(|entry| (text(entry.key), (text(entry.value), entry.lease)))
            .collect();
        (data, etcd.client().user_and_role_names().await.unwrap().0)
    })
}
