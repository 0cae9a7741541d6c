//! Runs the test scripts outside the repository.

use std::process::Command;

use quorate_test::tree;
use tempfile::TempDir;

/// A directory with copies of scripts, and a cache of its own.
pub struct Checkout(TempDir);

impl Checkout {
    pub fn new(files: &[&str]) -> Self {
        let checkout = Self(tempfile::tempdir().unwrap());
        for file in files {
            checkout.sh(&format!("install -D {:?} a/{file}", tree::path(file))).unwrap();
        }
        checkout
    }

    pub fn sh(&self, script: &str) -> Result<String, String> {
        let mut command = Command::new("bash");
        command.args(["-eo", "pipefail", "-c", script]).current_dir(&self.0).env_clear();
        let path = format!("{}/bin:{}", self.0.path().display(), std::env::var("PATH").unwrap());
        command.env("PATH", path).env("HOME", self.0.path());
        tree::output_text(&command.output().unwrap())
    }

    /// Replaces a program in `PATH` with a shell script.
    pub fn stub(&self, name: &str, script: &str) {
        self.sh(&format!("install -D /dev/stdin bin/{name} <<'END'\n#!/bin/bash\n{script}\nEND"))
            .unwrap();
    }

    /// Writes a file in the copy.
    pub fn write(&self, file: &str, text: &str) {
        self.run(&format!("install -D /dev/stdin {file} <<'END'\n{text}\nEND"));
    }

    /// Runs a script in the copy, and joins the lines of its output with commas.
    pub fn run(&self, script: &str) -> String {
        self.sh(&format!("cd a; {script}"))
            .unwrap()
            .lines()
            .collect::<Vec<_>>()
            .join(", ")
    }
}
