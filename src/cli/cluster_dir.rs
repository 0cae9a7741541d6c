//! Locks a cluster directory and applies a manifest to it: the first step of `up`, `restore` and `recover`.

#![deny(clippy::disallowed_methods)]

use std::path::{Path, PathBuf};

use quorate_api::{API_VERSION, KIND, defaults_among, manifest::Manifest};
use quorate_standalone::{
    local::{manifest::follow_in, owner, setup},
    supervisor::{
        SupervisorError, binaries::Binaries, cluster_dir::ClusterDir, lock::Lock, own_files,
        state::RecordFile,
    },
};
use quorate_util::files;
use serde_json::json;

use super::{
    manifest,
    ui::exit::{self, CommandError, ExitCode},
};

/// Creates and locks the cluster directory, and returns the cluster record with the manifest's spec. `etcd` has the
/// binaries from `--etcd`.
pub(super) async fn open(
    dir: &ClusterDir,
    desired @ (text, manifest): &(String, Manifest),
    file: Option<&Path>,
    etcd: &[PathBuf],
) -> Result<(Lock, RecordFile), CommandError> {
    let offered = check(dir, desired, file, etcd).await?;

    std::fs::create_dir_all(dir.root())
        .map_err(|source| CommandError::failed(files::FileError::io("creating", dir.root(), source)))?;
    let lock = Lock::take(dir)?;

    let record = setup::prepare(dir, manifest, defaults_among(offered.versions()))?;
    let record = accept(dir, record, text, manifest, file)?;
    manifest::warn(&record.name, &record.spec, file.unwrap_or(&dir.manifest()));
    Ok((lock, record))
}

/// Makes the checks of [`open`] and returns the same record, without changing anything.
pub(super) async fn preview(
    dir: &ClusterDir,
    desired @ (text, manifest): &(String, Manifest),
    file: Option<&Path>,
    etcd: &[PathBuf],
) -> Result<RecordFile, CommandError> {
    let offered = check(dir, desired, file, etcd).await?;
    // A running `up` takes over restored data, but no other manifest.
    if file.is_some() && Lock::is_held(dir) {
        Lock::take(dir)?;
    }

    let record = files::read_yaml(&dir.record())?
        .unwrap_or_else(|| RecordFile::new(manifest, defaults_among(offered.versions())));
    updated(dir, record, text, manifest, file)
}

/// Makes the checks that need no lock. Returns the binaries among which a new cluster chooses its etcd version.
#[expect(clippy::disallowed_methods, reason = "the step that needs etcd reports an unusable binary")]
async fn check(
    dir: &ClusterDir,
    (text, manifest): &(String, Manifest),
    file: Option<&Path>,
    etcd: &[PathBuf],
) -> Result<Binaries, CommandError> {
    check_owner(dir)?;
    if !files::exists(&dir.record())? {
        manifest::check_new(text, manifest, file.unwrap_or(&dir.manifest()))?;
        refuse_foreign_files(own_files::in_the_way(dir, file.and(Some(text)))?)?;
    }

    let is_version_decided =
        manifest.spec.version.is_some() || manifest.spec.join().is_some() || formed_record(dir).is_some();
    if is_version_decided {
        return Ok(Binaries::default());
    }
    Ok(Binaries::find(etcd).await.unwrap_or_default())
}

/// Refuses to create a cluster over files that Quorate did not create.
pub(super) fn refuse_foreign_files(paths: Vec<PathBuf>) -> Result<(), CommandError> {
    if paths.is_empty() {
        return Ok(());
    }
    Err(CommandError::refused(&[format!(
        "{}, or choose another directory with --dir",
        SupervisorError::InTheWay(paths)
    )]))
}

/// Refuses to create data as root in the cluster of an ordinary user.
pub(super) fn check_owner(dir: &ClusterDir) -> Result<(), CommandError> {
    let Some(user) = owner::other_than_root(dir)? else {
        return Ok(());
    };
    Err(CommandError::refused(&[format!(
        "the cluster in {} belongs to the user with ID {user}, who could not open data that root creates; run the \
         command as that user, for example with `sudo -u '#{user}'`",
        dir.root().display()
    )]))
}

/// Reads the manifest in `file`, or else the manifest in the cluster directory. If that one is unusable, a formed
/// cluster gets its last accepted spec, so that a bad edit does not keep the members from starting after a reboot.
pub(super) fn read_manifest(
    dir: &ClusterDir,
    file: Option<&Path>,
) -> Result<(String, Manifest), CommandError> {
    if let Some(file) = file {
        return manifest::read(file);
    }
    let Some(record) = formed_record(dir) else {
        return read_own_manifest(dir);
    };

    let error = match read_own_manifest(dir) {
        Ok((text, desired)) => match follow_in(dir, &record, &desired) {
            Ok(_) => return Ok((text, desired)),
            Err(problems) => manifest::refused(&text, &dir.manifest(), &problems),
        },
        Err(error) => error,
    };

    error.to_string().lines().for_each(exit::warn);
    exit::note("continuing with the last accepted spec");
    Ok(last_accepted_manifest(record))
}

fn last_accepted_manifest(RecordFile { name, spec, users, .. }: RecordFile) -> (String, Manifest) {
    let text = json!({ "apiVersion": API_VERSION, "kind": KIND, "metadata": { "name": name }, "spec": spec });
    (text.to_string(), Manifest { name, namespace: None, spec, users })
}

/// Returns the cluster record if the directory holds a cluster that has formed.
#[expect(clippy::disallowed_methods, reason = "`open` fails on an unreadable record")]
pub(super) fn formed_record(dir: &ClusterDir) -> Option<RecordFile> {
    let record = files::read_yaml::<RecordFile>(&dir.record()).ok().flatten();
    record.filter(|record| record.record.cluster_id.is_some())
}

/// Returns whether the directory certainly has nothing that `quorate up` could start.
pub(super) fn is_unused(dir: &ClusterDir) -> bool {
    [dir.manifest(), dir.record()]
        .iter()
        .all(|path| matches!(files::exists(path), Ok(false)))
}

/// Reads the manifest in the cluster directory.
pub(super) fn read_own_manifest(dir: &ClusterDir) -> Result<(String, Manifest), CommandError> {
    let path = dir.manifest();
    if !files::exists(&path)? {
        let path = path.display();
        let message =
            format!("{path} does not exist; specify a manifest with -f, such as examples/demo.yaml");
        return Err(CommandError::new(ExitCode::NotFound, message));
    }
    manifest::read(&path)
}

/// Checks that the manifest is a valid update of the last accepted spec, and returns the record with that update.
fn updated(
    dir: &ClusterDir,
    record: RecordFile,
    text: &str,
    manifest: &Manifest,
    file: Option<&Path>,
) -> Result<RecordFile, CommandError> {
    if manifest.name != record.name {
        let message = format!(
            "directory {} belongs to cluster {}, but the manifest is for cluster {}; choose another directory \
             with --dir",
            dir.root().display(),
            record.name,
            manifest.name
        );
        return Err(CommandError::new(ExitCode::Refused, message));
    }

    let spec = follow_in(dir, &record, manifest)
        .map_err(|problems| manifest::refused(text, file.unwrap_or(&dir.manifest()), &problems))?;
    Ok(RecordFile { spec, ..record })
}

/// Like [`updated`], and copies the manifest into the directory.
fn accept(
    dir: &ClusterDir,
    record: RecordFile,
    text: &str,
    manifest: &Manifest,
    file: Option<&Path>,
) -> Result<RecordFile, CommandError> {
    let record = updated(dir, record, text, manifest, file)?;

    let path = dir.manifest();
    #[expect(clippy::disallowed_methods, reason = "-f replaces an unreadable manifest too")]
    let current = std::fs::read(&path).ok();
    // Without -f, the manifest came from this file, so a difference is a newer edit that must be kept.
    if file.is_some() && current.as_deref() != Some(text.as_bytes()) {
        if current.is_some() {
            exit::note(&format!("overwriting {} with the manifest from -f, which differs", path.display()));
        }
        files::write_private_for_owner(&path, text)?;
    }

    files::remove(&dir.down_request())?;
    Ok(record)
}

/// Fails if a local mode directory holds no cluster.
pub(super) fn existing(dir: &ClusterDir) -> Result<&ClusterDir, CommandError> {
    if files::exists(&dir.record())? {
        Ok(dir)
    } else {
        Err(CommandError::no_cluster(dir))
    }
}

#[cfg(test)]
mod tests {
    use quorate_api::manifest;
    use quorate_plan::Record;

    use super::*;

    #[test]
    fn an_edit_during_startup_is_not_overwritten() {
        let dir = tempfile::tempdir().unwrap();
        let cluster_dir = ClusterDir::new(dir.path());
        let text = |size| {
            format!(
                "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: demo}}\nspec: {{size: {size}}}\n"
            )
        };
        let read = manifest::read(&text(5)).unwrap();
        let (name, uid, spec) = ("demo".to_owned(), "1".to_owned(), read.spec.clone());
        let record = RecordFile {
            name,
            uid,
            generation: 1,
            spec,
            users: [].into(),
            restored: None,
            record: Record::default(),
            lineage: None,
            configurations: Default::default(),
        };
        files::write(&cluster_dir.manifest(), &text(3)).unwrap();
        for (file, size) in [(None, 3), (Some(Path::new("wanted.yaml")), 5)] {
            accept(&cluster_dir, record.clone(), &text(5), &read, file).unwrap();
            assert_eq!(files::read(&cluster_dir.manifest()).unwrap(), Some(text(size)), "{file:?}");
        }
    }
}
