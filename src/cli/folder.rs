//! Taking the folder of a cluster, with the manifest that a person names: what `up`, `restore` and `recover` begin with.

use std::path::Path;

use super::{
    exit::{self, CommandError, ExitCode},
    manifest,
};
use crate::{
    api::manifest::Manifest,
    files,
    process::{folder::Folder, lock::Lock, manifest::follow, setup, state::RecordFile},
};

/// Takes the folder for the cluster of a manifest.
pub(super) fn open(
    folder: &Folder,
    (text, manifest): &(String, Manifest),
    file: Option<&Path>,
) -> Result<(Lock, RecordFile), CommandError> {
    let named = file.map_or_else(|| folder.manifest(), Path::to_owned);
    if !folder.record().exists() {
        manifest::check_new(text, manifest, &named)?;
    }
    manifest::warn(manifest, &named);
    std::fs::create_dir_all(folder.root())
        .map_err(|source| CommandError::failed(files::FileError::io("creating", folder.root(), source)))?;
    let lock = Lock::take(folder)?;
    let record = setup::prepare(folder, manifest)?;
    Ok((lock, accept(folder, record, text, manifest, file)?))
}

/// The manifest that was named, else the one in the folder.
pub(super) fn wanted(folder: &Folder, file: Option<&Path>) -> Result<(String, Manifest), CommandError> {
    let inside = folder.manifest();
    if file.is_none() && !inside.exists() {
        let path = inside.display();
        let message =
            format!("{path} does not exist: give a manifest with -f, for instance examples/demo.yaml");
        return Err(CommandError::new(ExitCode::NotFound, message));
    }
    manifest::read(file.unwrap_or(&inside))
}

/// Checks that the manifest may follow the one that was accepted last in this folder, and puts it there.
fn accept(
    folder: &Folder,
    record: RecordFile,
    text: &str,
    manifest: &Manifest,
    file: Option<&Path>,
) -> Result<RecordFile, CommandError> {
    if manifest.name != record.name {
        let message = format!(
            "the folder {} belongs to cluster {}, and the manifest is of {}; choose another folder with --dir",
            folder.root().display(),
            record.name,
            manifest.name
        );
        return Err(CommandError::new(ExitCode::Refused, message));
    }
    let inside = folder.manifest();
    let refused = |problems: Vec<_>| manifest::refused(text, file.unwrap_or(&inside), &problems);
    let spec = follow(&record, manifest).map_err(refused)?;
    let there = std::fs::read(&inside).ok();
    // Without -f it was read from there, and what it says by now is a later edit.
    if file.is_some() && there.as_deref() != Some(text.as_bytes()) {
        if there.is_some() {
            exit::note(&format!("{} said something else; what -f names takes its place", inside.display()));
        }
        files::write(&inside, text)?;
    }
    files::remove(&folder.down_request())?;
    Ok(RecordFile { spec, ..record })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{api::manifest, plan::Record};

    #[test]
    fn an_edit_beside_the_start_is_not_undone() {
        let dir = tempfile::tempdir().unwrap();
        let folder = Folder::new(dir.path());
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
        };
        files::write(&folder.manifest(), &text(3)).unwrap();
        for (file, size) in [(None, 3), (Some(Path::new("wanted.yaml")), 5)] {
            accept(&folder, record.clone(), &text(5), &read, file).unwrap();
            assert_eq!(files::read(&folder.manifest()).unwrap(), Some(text(size)), "{file:?}");
        }
    }
}
