//! Log lines on stderr, as text or as JSON.

use std::io::{self, IsTerminal, Write};

use jiff::Zoned;
use tracing_subscriber::{
    EnvFilter,
    fmt::{MakeWriter, format::Writer, time::FormatTime},
};

/// How log lines look.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One JSON object a line.
    Json,
}

/// Where log lines go: above the live view, if there is one, so that both stay readable.
#[derive(Debug, Clone, Default)]
pub struct Above(pub Option<indicatif::MultiProgress>);

impl<'a> MakeWriter<'a> for Above {
    type Writer = Line;

    fn make_writer(&'a self) -> Line {
        Line { above: self.0.clone(), text: Vec::new() }
    }
}

/// One log line in the making; written when it is dropped.
#[derive(Debug)]
pub struct Line {
    above: Option<indicatif::MultiProgress>,
    text: Vec<u8>,
}

impl Write for Line {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.text.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        let print = || io::stderr().write_all(&self.text);
        // A closed stderr is no reason to stop looking after a cluster.
        let _ = match &self.above {
            Some(view) => view.suspend(print),
            None => print(),
        };
    }
}

/// The time of day, for people who watch.
struct TimeOfDay;

impl FormatTime for TimeOfDay {
    fn format_time(&self, writer: &mut Writer<'_>) -> std::fmt::Result {
        write!(writer, "{}", Zoned::now().strftime("%H:%M:%S"))
    }
}

/// What is logged when nothing else is asked for.
const FILTER: &str = "info";

/// Starts logging. `RUST_LOG` selects what is logged; the default is `info`.
pub fn init(format: LogFormat, above: Above) {
    let asked = std::env::var(EnvFilter::DEFAULT_ENV).ok().filter(|text| EnvFilter::try_new(text).is_ok());
    let filter = EnvFilter::new(directives(asked.as_deref().unwrap_or(FILTER)));
    let watched = io::stderr().is_terminal();
    let colours = watched && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let subscriber = tracing_subscriber::fmt().with_env_filter(filter).with_writer(above).with_ansi(colours);
    // A second call, as from several tests of one program, keeps the first subscriber.
    let _ = match format {
        LogFormat::Text if watched => subscriber.with_target(false).with_timer(TimeOfDay).try_init(),
        LogFormat::Text => subscriber.with_target(false).try_init(),
        LogFormat::Json => subscriber.json().flatten_event(true).try_init(),
    };
}

/// The effective directives for a `RUST_LOG` value. bollard is always silent, because it logs containers' variables.
fn directives(filter: &str) -> String {
    let asked = filter.split(',').map(str::trim).filter(|directive| !directive.starts_with("bollard"));
    asked.map(with_crate_name).chain(["bollard=off".to_owned()]).collect::<Vec<_>>().join(",")
}

/// Log targets carry the name of a crate, such as `quorate_engine`. Users may also write the public path, `quorate::engine`.
fn with_crate_name(directive: &str) -> String {
    let Some(path) = directive.strip_prefix("quorate::") else { return directive.to_owned() };
    match path.split([':', '=', '[']).next() {
        Some("cli") => directive.to_owned(),
        Some("hosts" | "process") => format!("quorate_hosts::{path}"),
        Some("files" | "programs" | "shutdown" | "yaml") => format!("quorate_util::{path}"),
        _ => format!("quorate_{path}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bollard_is_silent_whatever_is_asked_for() {
        assert_eq!(directives("trace,bollard::docker=debug"), "trace,bollard=off");
    }

    #[test]
    fn public_module_paths_select_the_logs_of_their_crates() {
        for (asked, effective) in [
            ("info, quorate::engine::act=debug", "info,quorate_engine::act=debug"),
            ("quorate::process=trace", "quorate_hosts::process=trace"),
            ("quorate::cli=debug,quorate=info,kube=warn", "quorate::cli=debug,quorate=info,kube=warn"),
        ] {
            assert!(directives(asked).starts_with(effective), "{}", directives(asked));
        }
    }
}
