//! The actions in which a clock, the store or the etcd version gets in the way of the backups.

use std::{collections::BTreeMap, fs, path::Path, process::Command};

use quorate_backup::format::layout::BackupLocation;
use quorate_test::{
    HANG_TIMEOUT,
    bucket::{Bucket, Rejection},
    cloud::settings,
    history::files_below,
};
use serde_json::json;

use super::{
    actions::Tls,
    failure::{Checked, Kind},
    play::Administrator,
    site::Manifest,
};
use crate::backups::{continuous::log, manifests, retention::backdated_copy};

/// The size of the file system with the store, while it is not full.
pub const ROOMY: &str = "size=2g";

impl Administrator {
    pub fn jump_clock(&mut self, hours: i64) -> Checked {
        // etcd keeps the real time, and certificates tolerate only two hours of difference.
        let hours = if self.production.manifest.tls == Tls::Off {
            hours
        } else {
            hours.clamp(-1, 2)
        };
        self.set_clock(hours * 3600);
        (0..3).try_for_each(|_| self.write())?;
        self.model.action_ended();
        self.catch_up()?;

        let before = self.count_backups();
        let output = self.production.up.command(&["backup"]);
        self.set_clock(0);
        if !output.status.success() {
            return Kind::Command.fail(String::from_utf8_lossy(&output.stderr));
        }
        self.model.stored(false);

        self.write()?;
        self.production.succeed(&["backup", "--keep", "1h"])?;
        self.model.stored(false);

        if self.count_backups() >= before + 2 {
            Ok(())
        } else {
            Kind::Refused.fail("retention has deleted a backup that is not an hour old")
        }
    }

    /// Counts the backups, without the interim ones and the expired ones of [`Self::fill_store`].
    fn count_backups(&self) -> usize {
        let files = files_below(&self.safe("store"))
            .into_iter()
            .map(|file| file.display().to_string());
        files
            .filter(|file| file.ends_with("/manifest.json") && !file.contains("/2020-"))
            .filter(|file| fs::read_to_string(file).is_ok_and(|text| !text.contains("isInterim")))
            .count()
    }

    pub fn damage(&mut self, segment: bool) -> Checked {
        self.catch_up()?;
        let Some((newest, revision)) = self.newest_backup()? else {
            return Ok(());
        };

        let last = log(newest.timeline_dir().as_ref()).into_iter().max_by_key(|name| name.last);
        let (file, first) = match last.filter(|name| segment && name.last > revision) {
            Some(name) => (name.key().into(), name.first),
            None => {
                let is_snapshot =
                    |file: &Path| file.file_name().unwrap().to_str().unwrap().starts_with("snapshot");
                (
                    files_below(newest.dir.as_ref())
                        .into_iter()
                        .find(|file| is_snapshot(file))
                        .unwrap(),
                    revision,
                )
            }
        };

        let mut bytes = fs::read(&file).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(&file, bytes).unwrap();
        self.model.lost_from(first);
        self.has_damage = true;

        let keys = self.keys.iter().flat_map(|(file, _)| ["--identity", file]);
        let outcome = self
            .production
            .run(&Vec::from_iter(["backup", "verify", "--latest"].into_iter().chain(keys)));
        if outcome.code != Some(1) {
            return Kind::FalselyBackedUp.fail(outcome);
        }

        self.wait_for_repair(&newest)
    }

    pub fn bootstrap_from_failing_store(&mut self) -> Checked {
        const ERRORS: [Rejection; 4] = [
            (400, "ExpiredToken", "The token has expired"),
            (401, "Unauthorized", "Unauthorized"),
            (403, "AccessDenied", "Access Denied"),
            (503, "SlowDown", "Please reduce your request rate"),
        ];

        let dir = tempfile::tempdir().unwrap();
        self.production.succeed(&["backup", "--to", dir.path().to_str().unwrap()])?;
        let mut objects = BTreeMap::new();
        for file in files_below(dir.path()) {
            let key = file.strip_prefix(dir.path()).unwrap().display().to_string();
            if key.contains("/snapshot") {
                objects.insert("snapshot".to_owned(), fs::read(&file).unwrap());
            }
            objects.insert(format!("store/{key}"), fs::read(&file).unwrap());
        }

        for error in ERRORS {
            for (url, failing) in
                [("snapshot", "HEAD"), ("store", "HEAD"), ("store", "GET"), ("store", "LIST")]
            {
                // Every request is repeated for a minute.
                if error.0 == 503 && url == "store" {
                    continue;
                }

                let bucket = Bucket::start(move |request, _| {
                    let kind = if request.has("prefix") { "LIST" } else { &request.method };
                    (kind == failing).then_some(error)
                });
                bucket.state().objects.clone_from(&objects);
                self.bootstrap_or_fail(&bucket, url)?;
            }
        }
        Ok(())
    }

    fn bootstrap_or_fail(&self, bucket: &Bucket, prefix: &str) -> Checked {
        let mut site = self.copy_site(Manifest { store: None, ..self.production.manifest.clone() });
        let files = self.keys.each_ref().map(|(file, _)| file);
        let store = json!({"url": format!("s3://backups/{prefix}")});
        site.manifest.bootstrap =
            Some(json!({"store": store, "optional": true, "identity": {"files": files}}));
        site.write_manifest();
        site.up.environment.extend(settings(&bucket.url));

        let outcome = site.try_start()?;
        if outcome.code == Some(0) && site.settle()?.1 != self.model.now().data {
            return Kind::WrongData.fail(outcome);
        }
        Ok(())
    }

    pub fn fill_store(&mut self) -> Checked {
        let Some((newest, _)) = self.newest_backup()? else {
            return Ok(());
        };
        if self.has_damage {
            return Ok(());
        }

        let own = manifests(newest.timeline_dir().as_ref()).into_iter();
        let verified = own.filter(|(_, manifest)| manifest.verified.is_some());
        let (oldest, _) = verified
            .min_by_key(|(location, manifest)| (manifest.revision, location.time))
            .unwrap();
        if oldest.time.as_second() < 1_600_000_000 {
            return Ok(());
        }

        let expired = [1, 2].map(|day| backdated_copy(&oldest, day));
        fs::write(format!("{}.zst", expired[0].snapshot()), vec![1; 64 << 20]).unwrap();
        let usage = rustix::fs::statvfs(self.safe("store")).unwrap();
        self.remount(&format!("size={}", (usage.f_blocks - usage.f_bfree + 2) * usage.f_frsize));

        let result = self
            .write()
            .and_then(|()| self.production.succeed(&["backup", "--keep", "14d"]));
        self.remount(ROOMY);
        result?;
        self.model.stored(false);
        Ok(())
    }

    fn remount(&self, size: &str) {
        let mut mount = Command::new("mount");
        assert!(
            mount
                .args(["-o", &format!("remount,{size}")])
                .arg(self.safe(""))
                .status()
                .unwrap()
                .success()
        );
    }

    pub fn downgrade(&mut self) -> Checked {
        let Some(version) = self.production.manifest.version.checked_sub(1) else {
            return Ok(());
        };

        let newest = self.newest_backup()?;
        let generation = self.production.status().observed_generation;
        self.production.manifest.version = version;
        self.disk = None;
        self.production.write_manifest();
        self.production
            .wait("the edit is accepted", |status| status.observed_generation > generation)?;
        self.production.settle()?;
        self.model.lost_from(0);

        let is_readable = |location: &BackupLocation| {
            let (_, manifest) = manifests(location.dir.as_ref()).remove(0);
            quorate_plan::version::Minor::from_version(&manifest.etcd_version)
                <= Some(super::site::VERSIONS[version])
        };
        match newest.filter(|(location, _)| !is_readable(location)) {
            Some((newest, _)) => self.wait_for_repair(&newest),
            None => self.back_up(),
        }
    }

    pub fn choose(&mut self) -> Checked {
        self.back_up()?;
        self.production.succeed(&["backup", "choose"])?;
        self.model.has_competitor = false;
        self.model.in_doubt = false;
        Ok(())
    }

    /// Returns the backup that a restore would use, with its revision, if the model expects `BackedUp` to be True.
    fn newest_backup(&self) -> Checked<Option<(BackupLocation, i64)>> {
        if self.model.has_competitor || !self.model.protected || !self.production.status().is("BackedUp") {
            return Ok(None);
        }

        // The status learns of a rollback or of a backup by the recorder only at its next check.
        let since = jiff::Timestamp::now().to_string();
        Kind::FalselyBackedUp.unless_within(HANG_TIMEOUT, || {
            let status = self.production.status();
            let backup = status.backup.clone().filter(|_| status.is("BackedUp"));
            match backup {
                Some(backup) if backup.restorable.as_ref().is_none_or(|range| range.checked <= since) => {
                    Err("the store was not checked".to_owned())
                }
                backup => {
                    Ok(backup
                        .map(|backup| (BackupLocation::from_dir(&backup.place).unwrap(), backup.revision)))
                }
            }
        })
    }

    /// Waits until Quorate has taken a backup in place of one that no restore can use.
    fn wait_for_repair(&mut self, unusable: &BackupLocation) -> Checked {
        self.production.wait("Quorate has taken a new backup", |status| {
            status.is("BackedUp") && status.backup.as_ref().is_some_and(|backup| backup.place != unusable.dir)
        })?;
        self.model.stored(false);
        Ok(())
    }
}
