//! The entry point of the binary: parses the command line and runs the registrator on a single thread.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use quorate_telemetry::logs;
use quorate_util::shutdown;

use crate::{
    cli::{self, Invocation, Settings},
    run::run,
};

/// Runs the registrator with the arguments and the environment of this process.
pub fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args_os()
        .skip(1)
        .map(|arg| arg.to_string_lossy().into_owned())
        .collect();

    match cli::parse(&arguments, &|name| std::env::var(name).ok()) {
        Ok(Invocation::Version) => {
            println!("quorate-registrator {}", env!("CARGO_PKG_VERSION"));
            ExitCode::SUCCESS
        }
        Ok(Invocation::Run(settings)) => start(*settings),
        Err(help) if help.code == 0 => {
            // A pager may close the pipe early.
            let _ = writeln!(io::stdout(), "{}", help.message);
            ExitCode::SUCCESS
        }
        Err(refusal) => {
            eprintln!("{}", refusal.message);
            ExitCode::from(refusal.code)
        }
    }
}

fn start(settings: Settings) -> ExitCode {
    logs::init(settings.log_format, logs::LogWriter::default());
    tracing::info!("Starting registrator {} ...", env!("CARGO_PKG_VERSION"));

    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!("cannot start the async runtime: {error}");
            return ExitCode::FAILURE;
        }
    };

    let result = runtime.block_on(async {
        let mut signals = shutdown::StopSignals::listen()
            .map_err(|error| format!("cannot install signal handlers: {error}"))?;
        run(settings, async move { signals.received().await })
            .await
            .map_err(|error| error.to_string())
    });

    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}
