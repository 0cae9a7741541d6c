//! The `quorate` binary: parses the command line, runs the command and sets the exit code.

use std::process::ExitCode;

use quorate::Build;

/// The commit of an image or package build, or else the source directory, which `cargo install --git` names
/// after the commit. It is read here rather than in the library, so that a new commit only relinks the
/// binary.
const SOURCE: &str = match option_env!("QUORATE_COMMIT") {
    Some(commit) => commit,
    None => env!("CARGO_MANIFEST_DIR"),
};

/// Runs on a single thread: a reconcile pass is a handful of small requests, and threads cost memory.
#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    quorate::main(Build::from_source(SOURCE)).await
}
