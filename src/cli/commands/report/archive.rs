//! Writes the `.tar.gz` file.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use flate2::{Compression, write::GzEncoder};
use jiff::Timestamp;
use quorate_util::files::FileError;

use crate::cli::ui::exit::{CommandError, ExitCode};

/// The directory that holds all files of the archive.
const ROOT: &str = "quorate-report";
const MODE: u32 = 0o600;

/// Fails if something exists at `path`, so that the user does not wait for the collection first.
pub(super) fn check_unused(path: &Path) -> Result<(), CommandError> {
    if fs::symlink_metadata(path).is_err() {
        return Ok(());
    }
    let message = format!("{} already exists; choose another file with --to", path.display());
    Err(CommandError::new(ExitCode::Refused, message))
}

/// Creates an archive of `files`, given by name and text. Leaves no file behind if that fails.
pub(super) fn write(path: &Path, files: &[(String, String)], now: Timestamp) -> Result<(), FileError> {
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(MODE)
        .open(path)
        .map_err(|error| FileError::io("creating", path, error))?;

    pack(file, files, now).map_err(|error| {
        let _ = fs::remove_file(path);
        FileError::io("writing", path, error)
    })
}

fn pack(file: File, files: &[(String, String)], now: Timestamp) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::default()));
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(MODE);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(now.as_second().unsigned_abs());
        archive.append_data(&mut header, format!("{ROOT}/{name}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish().map(drop)
}
