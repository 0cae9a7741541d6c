//! Updates a set of small files atomically, as the kubelet does for Secret volumes. Each file is a symlink
//! through a directory symlink, and only that directory symlink is swapped.

use std::{
    fs::{self, File, Permissions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, symlink},
    path::{Path, PathBuf},
};

use quorate_util::files::{self, FileError, remove_entries};

/// The symlink to the directory with the current contents.
const CURRENT: &str = "..data";

/// Replaces the files in a directory so that they all change at the same instant. Only the owner can read
/// them.
pub(super) fn write(dir: &Path, files: &[(&str, &str)]) -> Result<(), FileError> {
    write_out(dir, files, false).map_err(|error| FileError::io("writing", dir, error))
}

/// Like [`write`], but the directory's group can read the files too. The directory must have the setgid bit.
pub(super) fn write_for_group(dir: &Path, files: &[(&str, &str)]) -> Result<(), FileError> {
    write_out(dir, files, true).map_err(|error| FileError::io("writing", dir, error))
}

/// Returns the names of the files that were last written to a directory.
pub(super) fn names(dir: &Path) -> Result<Vec<String>, FileError> {
    files::names(&dir.join(CURRENT))
}

/// Returns the paths of those `names` that exist in a directory but were not written by this module.
pub(super) fn foreign<'n>(
    dir: &Path,
    names: impl IntoIterator<Item = &'n str>,
) -> Result<Vec<PathBuf>, FileError> {
    let mut found = Vec::new();
    for path in names.into_iter().map(|name| dir.join(name)) {
        if !is_own_link(&path) && (path.is_symlink() || files::exists(&path)?) {
            found.push(path);
        }
    }
    Ok(found)
}

/// Deletes the files that were written to a directory, and the directory unless it has others.
pub(super) fn remove(dir: &Path) -> Result<(), FileError> {
    remove_entries(dir, |name| is_own_link(&dir.join(name)))?;
    remove_entries(dir, |name| name.starts_with(".."))
}

fn is_own_link(path: &Path) -> bool {
    matches!(fs::read_link(path), Ok(target) if target.starts_with(CURRENT))
}

fn write_out(dir: &Path, files: &[(&str, &str)], for_group: bool) -> io::Result<()> {
    create_private_dir(dir)?;

    #[expect(
        clippy::disallowed_methods,
        reason = "unreadable files are replaced, and their links only dangle"
    )]
    let previous = names(dir).unwrap_or_default();
    let stale: Vec<_> = versions(dir)?;

    let next_number = stale.iter().map(|(number, _)| number + 1).max().unwrap_or_default();
    let fresh = format!("..{next_number}");
    write_version(&dir.join(&fresh), files, for_group)?;

    let swap = dir.join("..swap");
    let _ = fs::remove_file(&swap);
    symlink(&fresh, &swap)?;
    fs::rename(&swap, dir.join(CURRENT))?;

    update_links(dir, files, &previous)?;
    File::open(dir)?.sync_all()?;

    for (_, old) in stale {
        // An old version that cannot be deleted does no harm.
        let _ = fs::remove_dir_all(dir.join(old));
    }
    Ok(())
}

fn write_version(version_dir: &Path, files: &[(&str, &str)], for_group: bool) -> io::Result<()> {
    create_private_dir(version_dir)?;

    for (name, text) in files {
        let mut file = File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o400)
            .open(version_dir.join(name))?;
        file.write_all(text.as_bytes())?;
        if for_group {
            file.set_permissions(Permissions::from_mode(0o440))?;
        }
        file.sync_all()?;
    }

    if for_group {
        // This comes last, because it clears the setgid bit from which the files got their group.
        fs::set_permissions(version_dir, Permissions::from_mode(0o750))?;
    }
    Ok(())
}

/// Creates the symlink of each file, and deletes those of the `previous` files that are gone.
fn update_links(dir: &Path, files: &[(&str, &str)], previous: &[String]) -> io::Result<()> {
    for (name, _) in files {
        let link = dir.join(name);
        if !link.is_symlink() {
            // The link does not exist yet, or a user replaced it with a regular file.
            let _ = fs::remove_file(&link);
            symlink(Path::new(CURRENT).join(name), link)?;
        }
    }

    for name in previous.iter().filter(|old| files.iter().all(|(name, _)| name != old)) {
        // A link that cannot be deleted only dangles.
        let _ = fs::remove_file(dir.join(name));
    }
    Ok(())
}

/// Returns the version directories, each with its number.
#[expect(clippy::disallowed_methods, reason = "a name without a number is no version")]
fn versions(dir: &Path) -> io::Result<Vec<(u64, String)>> {
    let names = fs::read_dir(dir)?
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned());
    Ok(names
        .filter_map(|name| Some((name.strip_prefix("..")?.parse().ok()?, name)))
        .collect())
}

/// Creates a directory that only its owner can access.
pub(super) fn create_private_dir(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_files_change_together_and_only_their_owner_reads_them() {
        let dir = tempfile::tempdir().unwrap();
        let cluster_dir = dir.path().join("tls");
        for round in 0..3 {
            let text = format!("round {round}");
            write(&cluster_dir, &[("tls.crt", &text), ("tls.key", &text)]).unwrap();
            for name in ["tls.crt", "tls.key"] {
                assert_eq!(fs::read_to_string(cluster_dir.join(name)).unwrap(), text);
                let mode = fs::metadata(cluster_dir.join(name)).unwrap().permissions().mode();
                assert_eq!(mode & 0o777, 0o400);
            }
            assert_eq!(versions(&cluster_dir).unwrap().len(), 1, "former contents are gone");
        }
        assert_eq!(fs::metadata(&cluster_dir).unwrap().permissions().mode() & 0o777, 0o700);
    }
}
