//! Keeps differences in a temporary file between their computation and their use.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write},
};

use prost::Message;

use crate::{compare::Difference, error::KeysError};

/// A list of differences in a file that has no name, so it disappears even if the process is killed.
///
/// A restore applies exactly what it previewed from this list, however long the prompt waits and whatever etcd
/// compacts in the meantime.
#[derive(Debug)]
pub struct Spool(BufWriter<File>);

impl Spool {
    /// Creates an empty list.
    ///
    /// # Errors
    /// Fails if the directory for temporary files is not writable.
    pub fn new() -> Result<Self, KeysError> {
        let file = tempfile::tempfile().map_err(KeysError::Spool)?;
        Ok(Self(BufWriter::new(file)))
    }

    /// Appends a difference. All differences must be appended before the list is read.
    ///
    /// # Errors
    /// Fails if the disk is full.
    pub fn push(&mut self, difference: &Difference) -> Result<(), KeysError> {
        let bytes = difference.encode_to_vec();
        self.0.write_all(&bytes.len().to_ne_bytes()).map_err(KeysError::Spool)?;
        self.0.write_all(&bytes).map_err(KeysError::Spool)
    }

    /// Reads the list from its start.
    ///
    /// # Errors
    /// Fails if the file cannot be written or read.
    pub fn read(&mut self) -> Result<impl Iterator<Item = Result<Difference, KeysError>>, KeysError> {
        self.0.rewind().map_err(KeysError::Spool)?;
        let mut file = BufReader::new(self.0.get_ref());
        Ok(std::iter::from_fn(move || read_difference(&mut file).map_err(KeysError::Spool).transpose()))
    }
}

fn read_difference(file: &mut BufReader<&File>) -> io::Result<Option<Difference>> {
    if file.fill_buf()?.is_empty() {
        return Ok(None);
    }

    let mut length = [0; size_of::<usize>()];
    file.read_exact(&mut length)?;

    let mut bytes = vec![0; usize::from_ne_bytes(length)];
    file.read_exact(&mut bytes)?;
    Ok(Some(Difference::decode(&*bytes)?))
}
