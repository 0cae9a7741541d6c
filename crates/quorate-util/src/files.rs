//! Reads and atomically writes small files, such as those in a cluster directory.

use std::{
    fs::{self, File, Metadata},
    io::{self, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

use serde::{Serialize, de::DeserializeOwned};

use crate::yaml;

/// An error while reading or writing a file.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// An I/O operation failed.
    #[error("{operation} {path} failed: {source}{hint}", path = path.display(), hint = hint(source))]
    Io {
        /// The operation as a gerund, such as `reading` or `writing`.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The error from the operating system.
        #[source]
        source: io::Error,
    },
    /// The content cannot be decoded or parsed, or a value cannot be serialized.
    #[error("{path} is damaged: {source}; restore it from a copy", path = path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// The YAML or encoding error.
        #[source]
        source: yaml::Error,
    },
    /// The content was parsed but has invalid values. Holds the path and the reason.
    #[error("{path} is not valid: {1}; restore it from a copy", path = .0.display())]
    Invalid(PathBuf, String),
}

/// Returns advice to append to the message of an error that only an administrator can fix.
fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::StorageFull => {
            "; free some space on the file system, and Quorate resumes automatically"
        }
        io::ErrorKind::ReadOnlyFilesystem => {
            "; if systemd runs Quorate and the disk is writable, add the directory to ReadWritePaths= with \
             `systemctl edit`; otherwise remount the file system read-write"
        }
        io::ErrorKind::PermissionDenied => "; grant access to the user that runs Quorate",
        _ => "",
    }
}

impl FileError {
    /// Wraps an I/O error. `action` is the operation as a gerund, such as `reading`.
    pub fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io { operation: action, path: path.to_owned(), source }
    }
}

/// Like [`write_yaml`], but only the owner can read the file.
///
/// # Errors
/// See [`write_yaml`].
pub fn write_private_yaml<T: Serialize>(path: &Path, value: &T) -> Result<(), FileError> {
    write_with_mode(path, &to_yaml(path, value)?, 0o600, None)
}

/// Serializes a value as YAML and writes it atomically, like [`write()`].
///
/// # Errors
/// Returns an error if the value cannot be serialized or the file cannot be written.
pub fn write_yaml<T: Serialize>(path: &Path, value: &T) -> Result<(), FileError> {
    write(path, &to_yaml(path, value)?)
}

fn to_yaml<T: Serialize>(path: &Path, value: &T) -> Result<String, FileError> {
    yaml::to_string(value).map_err(|source| FileError::Content { path: path.to_owned(), source })
}

/// Writes a file atomically and durably. A reader sees either the old or the new content, even after a crash.
///
/// # Errors
/// Returns an error if the file cannot be written, for example on a full disk. The file is never left
/// partially written.
pub fn write(path: &Path, text: &str) -> Result<(), FileError> {
    write_with_mode(path, text, 0o666, None)
}

/// Like [`write()`], for a file that root may write on behalf of another user. The file keeps its owner, and a new
/// file gets the owner of its directory.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn write_for_owner(path: &Path, text: &str) -> Result<(), FileError> {
    write_with_mode(path, text, 0o666, closest_owner(path).as_ref())
}

/// Like [`write_for_owner`], but only the owner can read and edit the file.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn write_private_for_owner(path: &Path, text: &str) -> Result<(), FileError> {
    write_with_mode(path, text, 0o600, closest_owner(path).as_ref())
}

/// Like [`write_private_for_owner`], but keeps an existing file, even one that another process is just writing.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn create_private_for_owner(path: &Path, text: &str) -> Result<(), FileError> {
    let parent = path.parent().unwrap_or(path);
    let _lock = File::open(parent)
        .and_then(|dir| dir.lock().map(|()| dir))
        .map_err(|error| FileError::io("locking", parent, error))?;

    if exists(path)? {
        return Ok(());
    }
    write_private_for_owner(path, text)
}

/// Takes all permissions on a file from the users outside its group, if this process may change them.
pub fn hide_from_others(path: &Path) {
    if let Ok(metadata) = fs::metadata(path) {
        let _ = fs::set_permissions(path, fs::Permissions::from_mode(metadata.mode() & !0o007));
    }
}

fn closest_owner(path: &Path) -> Option<Metadata> {
    path.ancestors().find_map(|ancestor| fs::metadata(ancestor).ok())
}

/// Like [`write_yaml`], with the owner that [`write_for_owner`] chooses.
///
/// # Errors
/// Returns an error if the value cannot be serialized or the file cannot be written.
pub fn write_yaml_for_owner<T: Serialize>(path: &Path, value: &T) -> Result<(), FileError> {
    write_for_owner(path, &to_yaml(path, value)?)
}

/// Like [`write()`], but makes the file readable only by its owner.
///
/// # Errors
/// Returns an error if the file cannot be written.
pub fn write_private(path: &Path, text: &str) -> Result<(), FileError> {
    write_with_mode(path, text, 0o400, None)
}

fn write_with_mode(path: &Path, text: &str, mode: u32, owner: Option<&Metadata>) -> Result<(), FileError> {
    let temp = path.with_extension("new");
    write_and_rename(&temp, path, text, mode, owner).map_err(|source| {
        // Remove the partial file. A failure to do so would only obscure the original error.
        let _ = fs::remove_file(&temp);
        FileError::io("writing", path, source)
    })
}

fn write_and_rename(
    temp: &Path,
    path: &Path,
    text: &str,
    mode: u32,
    owner: Option<&Metadata>,
) -> io::Result<()> {
    // A temporary file left by a crash may have broader permissions.
    let _ = fs::remove_file(temp);
    let mut file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .create_new(owner.is_some())
        .mode(mode)
        .open(temp)?;

    if let Some(owner) = owner {
        // Only root may give a file away, and some file systems have no owners.
        let _ = std::os::unix::fs::fchown(&file, Some(owner.uid()), Some(owner.gid()));
    }

    file.write_all(text.as_bytes())?;
    file.sync_all()?;

    fs::rename(temp, path)?;
    sync_parent(path)
}

/// Renames a file or directory durably.
///
/// # Errors
/// Returns an error if the rename or the sync of a parent directory fails.
pub fn rename(from: &Path, to: &Path) -> Result<(), FileError> {
    fs::rename(from, to)
        .and_then(|()| sync_parent(from))
        .and_then(|()| sync_parent(to))
        .map_err(|error| FileError::io("renaming", from, error))
}

/// Syncs the parent directory of `path`, which makes a rename durable.
fn sync_parent(path: &Path) -> io::Result<()> {
    match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => File::open(".")?.sync_all(),
        Some(parent) => File::open(parent)?.sync_all(),
        None => Ok(()),
    }
}

/// Returns the metadata of a file or directory, or `None` if it is proven not to exist.
///
/// # Errors
/// Returns an error if the path cannot be inspected. That includes a symbolic link whose target is missing, because
/// the target may be on a disk that is not mounted.
pub fn metadata(path: &Path) -> Result<Option<Metadata>, FileError> {
    match fs::metadata(path) {
        Ok(metadata) => Ok(Some(metadata)),
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let dangling_link = path.ancestors().find(|ancestor| ancestor.is_symlink() && !ancestor.exists());
            match dangling_link {
                Some(link) => Err(FileError::io("following the link", link, error)),
                None => Ok(None),
            }
        }
        Err(error) => Err(FileError::io("inspecting", path, error)),
    }
}

/// Like [`Path::exists`], but does not take an error for absence.
///
/// # Errors
/// See [`metadata`].
pub fn exists(path: &Path) -> Result<bool, FileError> {
    Ok(metadata(path)?.is_some())
}

/// Like [`Path::is_dir`], but does not take an error for absence.
///
/// # Errors
/// See [`metadata`].
pub fn is_dir(path: &Path) -> Result<bool, FileError> {
    Ok(metadata(path)?.is_some_and(|metadata| metadata.is_dir()))
}

/// Like [`Path::is_file`], but does not take an error for absence.
///
/// # Errors
/// See [`metadata`].
pub fn is_file(path: &Path) -> Result<bool, FileError> {
    Ok(metadata(path)?.is_some_and(|metadata| metadata.is_file()))
}

/// Reads a text file. Returns `None` if the file does not exist.
///
/// # Errors
/// Returns an error if the file cannot be read, or is neither UTF-8 nor UTF-16.
pub fn read(path: &Path) -> Result<Option<String>, FileError> {
    match fs::read(path) {
        Ok(bytes) => yaml::decode(&bytes)
            .map(Some)
            .map_err(|source| FileError::Content { path: path.to_owned(), source }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(FileError::io("reading", path, error)),
    }
}

/// Returns the sorted names of the entries in a directory, or an empty list if the directory does not exist.
///
/// # Errors
/// Returns an error if the directory cannot be read.
pub fn names(dir: &Path) -> Result<Vec<String>, FileError> {
    let mut names = match read_names(dir) {
        Ok(names) => names,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(FileError::io("reading", dir, error)),
    };

    names.sort();
    Ok(names)
}

fn read_names(dir: &Path) -> io::Result<Vec<String>> {
    fs::read_dir(dir)?
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect()
}

/// Reads a YAML file. Returns `None` if the file does not exist.
///
/// # Errors
/// Returns an error if the file cannot be read or parsed.
pub fn read_yaml<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, FileError> {
    let Some(text) = read(path)? else {
        return Ok(None);
    };

    let value =
        yaml::from_str(&text).map_err(|source| FileError::Content { path: path.to_owned(), source })?;
    Ok(Some(value))
}

/// Returns the device and inode numbers that identify a file or directory, or `None` if its metadata could
/// not be read.
pub fn identity(metadata: io::Result<Metadata>) -> Option<(u64, u64)> {
    metadata.map(|meta| (meta.dev(), meta.ino())).ok()
}

/// Deletes a file. Succeeds if the file does not exist.
///
/// # Errors
/// Returns an error if the file cannot be deleted.
pub fn remove(path: &Path) -> Result<(), FileError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(FileError::io("deleting", path, error)),
        _ => Ok(()),
    }
}

/// Deletes a directory recursively. Succeeds if the directory does not exist.
///
/// # Errors
/// Returns an error if the directory cannot be deleted.
pub fn remove_dir(dir: &Path) -> Result<(), FileError> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(FileError::io("deleting", dir, error)),
        _ => Ok(()),
    }
}

/// Deletes the entries of a directory that `is_own` selects, and then the directory unless anything is left.
///
/// # Errors
/// Returns an error if an entry cannot be deleted.
pub fn remove_entries(dir: &Path, is_own: impl Fn(&str) -> bool) -> Result<(), FileError> {
    if !is_dir(dir)? {
        return Ok(());
    }

    for name in names(dir)?.into_iter().filter(|name| is_own(name)) {
        let path = dir.join(name);
        if path.is_symlink() || !is_dir(&path)? {
            remove(&path)?;
        } else {
            remove_dir(&path)?;
        }
    }

    // This also fails for a mount point and for a link, which the user made.
    let _ = fs::remove_dir(dir);
    Ok(())
}

/// Creates an empty directory, first deleting any directory that a crash left at the same path.
///
/// # Errors
/// Returns an error if the directory cannot be deleted or created.
pub fn create_empty_dir(dir: &Path) -> Result<(), FileError> {
    remove_dir(dir)?;
    fs::create_dir_all(dir).map_err(|error| FileError::io("creating", dir, error))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_parent_of_a_bare_file_name_can_be_synced() {
        sync_parent(Path::new("x.yaml")).unwrap();
    }

    #[test]
    fn a_value_round_trips_and_a_missing_file_is_none() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.yaml");
        assert!(read_yaml::<Vec<String>>(&path).unwrap().is_none());
        write_yaml(&path, &vec!["a".to_owned(), "yes".to_owned()]).unwrap();
        assert_eq!(read_yaml::<Vec<String>>(&path).unwrap().unwrap(), ["a", "yes"]);
        remove(&path).unwrap();
        remove(&path).unwrap();
    }

    #[test]
    fn a_damaged_file_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("record.yaml");
        fs::write(&path, "serial: {").unwrap();
        let message = read_yaml::<BTreeMap<String, u64>>(&path).unwrap_err().to_string();
        assert!(message.contains("record.yaml is damaged") && message.contains("restore it"), "{message}");
    }
}
