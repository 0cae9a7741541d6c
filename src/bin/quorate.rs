//! The `quorate` binary: parses the command line, runs the command and sets the exit code.

use std::process::ExitCode;

use quorate::cli::{self, Build, Cli};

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
    let done = match cli::become_etcdctl(std::env::args_os()) {
        Ok(()) => match Cli::of(std::env::args_os()) {
            Ok(cli) => cli::run(cli, Build::of(SOURCE)).await,
            Err(error) => error.exit(),
        },
        Err(error) => Err(error),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            error.to_string().lines().for_each(cli::note);
            ExitCode::from(error.code as u8)
        }
    }
}
