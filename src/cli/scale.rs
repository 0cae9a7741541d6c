//! `quorate scale` in local mode: edits `spec.size` in the manifest, which the running `quorate up` applies.

use super::{
    Dir, WaitArgs,
    exit::{self, CommandError, ExitCode},
    manifest as manifest_file, wait,
};
use crate::{
    api::manifest,
    files,
    plan::ClusterSize,
    process::{folder::Folder, lock::Lock, manifest::follow, state::RecordFile},
};

pub(super) async fn run(dir: &Dir, size: i64, args: &WaitArgs) -> Result<(), CommandError> {
    let folder = Folder::new(&dir.dir);
    let wanted = ClusterSize::new(size)
        .map_err(|error| CommandError::new(ExitCode::Refused, format!("spec.size: {error}")))?;
    let path = folder.manifest();
    if !path.exists() {
        return Err(CommandError::no_cluster(&folder));
    }
    let text = manifest_file::text(&path)?;
    let edited = manifest::with_size(&text, size)
        .map_err(|error| CommandError::new(ExitCode::Refused, format!("{}: {error}", path.display())))?;
    // The manifest may be unreadable precisely because of its old size.
    let before = manifest::read(&text).map_or(size, |before| before.spec.size);
    // Validate the whole file: if it contains another edit that is rejected, the new size would not apply
    // either.
    let asked = manifest_file::parse(&edited, &path)?;
    let record = || files::read_yaml::<RecordFile>(&folder.record());
    if let Some(record) = record()? {
        follow(&record, &asked).map_err(|problems| manifest_file::refused(&edited, &path, &problems))?;
    }
    wait::check(&folder, args)?;
    files::write(&path, &edited)?;
    exit::print(&format!("cluster {}: size {before} → {wanted}\n", asked.name))?;
    if !args.wait && !Lock::is_held(&folder) {
        exit::print("`quorate up` is not running; the new size takes effect when it starts\n")?;
    }
    let members = i64::try_from(wanted.get()).unwrap_or_default();
    wait::until(&folder, args, |status| {
        // The status only counts once it reflects an accepted spec with this size.
        let accepted = record().ok().flatten().filter(|record| record.spec.size == members);
        let noticed = accepted.is_some_and(|record| status.observed_generation >= Some(record.generation));
        noticed && status.size == members && status.is("Ready")
    })
    .await
}
