//! Keys for encrypted backups.

use std::{fs, path::Path};

use crate::{output::succeeds, tree};

/// A text that must not appear in a store.
pub const SECRET: &str = "a-secret-that-must-not-leak";

/// A key pair from the real `age-keygen`.
pub struct Key {
    pub file: String,
    pub recipient: String,
}

impl Key {
    pub fn generate(file: &Path, flags: &[&str]) -> Self {
        let keygen = tree::tool("age").with_file_name("age-keygen");
        let file = file.display().to_string();
        succeeds(&tree::run(&keygen, &[flags, &["-o", &file]].concat()));

        let recipient = succeeds(&tree::run(&keygen, &["-y", &file])).trim().to_owned();
        Self { file, recipient }
    }

    pub fn private(&self) -> String {
        fs::read_to_string(&self.file).unwrap().lines().last().unwrap().to_owned()
    }
}
