//! Reading and writing the small files of a cluster's folder: whole or not at all.

use std::{
    fs::{self, File, Metadata},
    io::{self, Write},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use serde::{Serialize, de::DeserializeOwned};

use crate::yaml;

/// A file that could not be read or written.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// The operating system refused.
    #[error("{doing} {path} failed: {source}{hint}", path = path.display(), hint = hint(source))]
    Io {
        /// `reading`, `writing` and the like.
        doing: &'static str,
        /// Which file.
        path: PathBuf,
        /// What the system said.
        #[source]
        source: io::Error,
    },
    /// The content is not what it should be.
    #[error("{path} is damaged: {source}; restore it from a copy", path = path.display())]
    Content {
        /// Which file.
        path: PathBuf,
        /// What is wrong with it.
        #[source]
        source: yaml::Error,
    },
    /// The content reads well and says what can't be.
    #[error("{path} is not valid: {1}; restore it from a copy", path = .0.display())]
    Invalid(PathBuf, String),
}

/// What a person can do about the errors that are not Quorate's to mend.
fn hint(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::StorageFull => "; free some space on its file system, it goes on by itself then",
        io::ErrorKind::ReadOnlyFilesystem => "; mount the file system writable",
        io::ErrorKind::PermissionDenied => "; give the user that runs Quorate the right to it",
        _ => "",
    }
}

impl FileError {
    /// Wraps what the system said about a file.
    pub fn io(doing: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io { doing, path: path.to_owned(), source }
    }
}

/// Writes a value as YAML so that a reader, or a crash, sees the old content or the new one and nothing between.
///
/// # Errors
/// When the file system refuses, or is full; the old content is still there then.
pub fn write_yaml<T: Serialize>(path: &Path, value: &T) -> Result<(), FileError> {
    let text =
        yaml::to_string(value).map_err(|source| FileError::Content { path: path.to_owned(), source })?;
    write(path, &text)
}

/// Writes a text like [`write_yaml`] does.
///
/// # Errors
/// The same.
pub fn write(path: &Path, text: &str) -> Result<(), FileError> {
    write_as(path, text, 0o666)
}

/// The same, and only its owner may read it.
///
/// # Errors
/// The same.
pub fn write_private(path: &Path, text: &str) -> Result<(), FileError> {
    write_as(path, text, 0o400)
}

fn write_as(path: &Path, text: &str, mode: u32) -> Result<(), FileError> {
    let fresh = path.with_extension("new");
    let write_out = || -> io::Result<()> {
        // What a crash left may be open to others.
        let _ = fs::remove_file(&fresh);
        let mut file = File::options().write(true).create(true).truncate(true).mode(mode).open(&fresh)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&fresh, path)?;
        sync_parent(path)
    };
    write_out().map_err(|source| {
        // Half a file is worth nothing; that it can't be deleted either is no second error.
        let _ = fs::remove_file(&fresh);
        FileError::io("writing", path, source)
    })
}

/// Renames a file or folder, durably.
///
/// # Errors
/// When the file system refuses.
pub fn rename(from: &Path, to: &Path) -> Result<(), FileError> {
    let renamed = fs::rename(from, to).and_then(|()| sync_parent(from)).and_then(|()| sync_parent(to));
    renamed.map_err(|error| FileError::io("renaming", from, error))
}

/// A rename is durable only once its folder is.
fn sync_parent(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |parent| File::open(parent)?.sync_all())
}

/// Reads a text; `None` when it does not exist.
///
/// # Errors
/// When the file system refuses, or it is no text.
pub fn read(path: &Path) -> Result<Option<String>, FileError> {
    match fs::read(path) {
        Ok(bytes) => yaml::decode(&bytes)
            .map(Some)
            .map_err(|source| FileError::Content { path: path.to_owned(), source }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(FileError::io("reading", path, error)),
    }
}

/// The names of what is in a folder, in their order; none when it does not exist.
///
/// # Errors
/// When the file system refuses.
pub fn names(folder: &Path) -> Result<Vec<String>, FileError> {
    let listed = || -> io::Result<Vec<String>> {
        let entries = fs::read_dir(folder)?;
        entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
    };
    let mut names = match listed() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        listed => listed.map_err(|error| FileError::io("reading", folder, error))?,
    };
    names.sort();
    Ok(names)
}

/// Reads a YAML file; `None` when it does not exist.
///
/// # Errors
/// When the file system refuses or the content is damaged.
pub fn read_yaml<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, FileError> {
    let Some(text) = read(path)? else { return Ok(None) };
    let value =
        yaml::from_str(&text).map_err(|source| FileError::Content { path: path.to_owned(), source })?;
    Ok(Some(value))
}

/// What tells a file or folder from every other one that is there; nothing when it is not there.
pub fn identity(found: io::Result<Metadata>) -> Option<(u64, u64)> {
    found.map(|meta| (meta.dev(), meta.ino())).ok()
}

/// Deletes a file that may be gone already.
///
/// # Errors
/// When the file system refuses.
pub fn remove(path: &Path) -> Result<(), FileError> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(FileError::io("deleting", path, error)),
        _ => Ok(()),
    }
}

/// Deletes a folder that may be gone already, with all that is in it.
///
/// # Errors
/// When the file system refuses.
pub fn remove_folder(folder: &Path) -> Result<(), FileError> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(FileError::io("deleting", folder, error))
        }
        _ => Ok(()),
    }
}

/// Makes an empty folder, in the place of whatever a crash left.
///
/// # Errors
/// When the file system refuses.
pub fn make_empty(folder: &Path) -> Result<(), FileError> {
    remove_folder(folder)?;
    fs::create_dir_all(folder).map_err(|error| FileError::io("creating", folder, error))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn a_value_comes_back_and_a_missing_file_is_none() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("x.yaml");
        assert!(read_yaml::<Vec<String>>(&path).unwrap().is_none());
        write_yaml(&path, &vec!["a".to_owned(), "yes".to_owned()]).unwrap();
        assert_eq!(read_yaml::<Vec<String>>(&path).unwrap().unwrap(), ["a", "yes"]);
        remove(&path).unwrap();
        remove(&path).unwrap();
    }

    #[test]
    fn a_damaged_file_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("record.yaml");
        fs::write(&path, "serial: {").unwrap();
        let message = read_yaml::<BTreeMap<String, u64>>(&path).unwrap_err().to_string();
        assert!(message.contains("record.yaml is damaged") && message.contains("restore it"), "{message}");
    }
}
