//! Logging to stderr, as text or JSON.

use std::{
    fs::File,
    io::{self, IsTerminal, Write},
    os::{fd::AsFd, unix::fs::MetadataExt},
    sync::LazyLock,
};

use jiff::Zoned;
use tracing::{Level, Metadata};
use tracing_subscriber::{
    EnvFilter,
    field::RecordFields,
    fmt::{
        FormatFields, MakeWriter,
        format::{DefaultFields, Writer},
        time::FormatTime,
    },
};

/// The format of log lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// Writes log lines to stderr, above the live progress view if there is one, so that both stay readable.
#[derive(Debug, Clone, Default)]
pub struct LogWriter(pub Option<indicatif::MultiProgress>);

impl<'a> MakeWriter<'a> for LogWriter {
    type Writer = Line;

    fn make_writer(&'a self) -> Line {
        Line { progress: self.0.clone(), text: Vec::new(), priority: None }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Line {
        let mut line = self.make_writer();
        if *IS_JOURNAL {
            line.priority = Some(priority(*event.level()));
        }
        line
    }
}

/// Whether stderr is connected to systemd's journal. The variable alone does not show that, because a process whose
/// stderr is redirected inherits it too.
static IS_JOURNAL: LazyLock<bool> = LazyLock::new(|| {
    let stderr = io::stderr()
        .as_fd()
        .try_clone_to_owned()
        .and_then(|copy| File::from(copy).metadata());
    let stream = stderr.map(|stderr| format!("{}:{}", stderr.dev(), stderr.ino()));
    stream.is_ok_and(|stream| std::env::var("JOURNAL_STREAM") == Ok(stream))
});

/// Returns the prefix from which the journal takes the priority of a line. See sd-daemon(3).
fn priority(level: Level) -> &'static [u8] {
    match level {
        Level::ERROR => b"<3>",
        Level::WARN => b"<4>",
        Level::INFO => b"<6>",
        _ => b"<7>",
    }
}

/// Buffers one log line and writes it on drop.
#[derive(Debug)]
pub struct Line {
    progress: Option<indicatif::MultiProgress>,
    text: Vec<u8>,
    priority: Option<&'static [u8]>,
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
        if let Some(priority) = self.priority {
            let lines = self.text.split_inclusive(|byte| *byte == b'\n');
            self.text = lines.flat_map(|line| [priority, line]).flatten().copied().collect();
        }

        let print = || io::stderr().write_all(&self.text);
        // A closed stderr must not stop the management of a cluster.
        let _ = match &self.progress {
            Some(view) => view.suspend(print),
            None => print(),
        };
    }
}

/// Formats only the time of day, for output to a terminal.
struct TimeOfDay;

impl FormatTime for TimeOfDay {
    fn format_time(&self, writer: &mut Writer<'_>) -> std::fmt::Result {
        write!(writer, "{}", Zoned::now().strftime("%H:%M:%S"))
    }
}

/// Escapes control characters, because a field such as a user name may come from anyone and would reach the terminal.
struct EscapedFields;

impl<'w> FormatFields<'w> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'w>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;

        writer.write_str(&quorate_util::text::printable_lines(&text))
    }
}

/// The target of the few informational lines that are also shown above a live view.
pub const SUMMARY: &str = "summary";

/// Starts logging. `RUST_LOG` selects what is logged. The default is `info`, except above a live view, which shows each step
/// itself.
pub fn init(format: LogFormat, writer: LogWriter) {
    let requested = std::env::var(EnvFilter::DEFAULT_ENV)
        .ok()
        .filter(|text| EnvFilter::try_new(text).is_ok());
    let default = match writer.0 {
        Some(_) => format!("warn,{SUMMARY}=info"),
        None => "info".to_owned(),
    };
    let filter = EnvFilter::new(directives(&requested.unwrap_or(default)));

    let is_terminal = io::stderr().is_terminal();
    let has_colors = is_terminal && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let subscriber = tracing_subscriber::fmt()
        .fmt_fields(EscapedFields)
        .with_env_filter(filter)
        .with_writer(writer)
        .with_ansi(has_colors);

    // A second call, such as from another test in the same binary, keeps the first subscriber.
    let _ = match format {
        LogFormat::Text if is_terminal => subscriber.with_target(false).with_timer(TimeOfDay).try_init(),
        LogFormat::Text => subscriber.with_target(false).try_init(),
        LogFormat::Json => subscriber.json().flatten_event(true).try_init(),
    };
}

/// Returns the effective directives for a `RUST_LOG` value. bollard is always silenced, because it logs the
/// environment variables of containers.
fn directives(filter: &str) -> String {
    let mut directives: Vec<_> = filter
        .split(',')
        .map(str::trim)
        .filter(|directive| !directive.starts_with("bollard"))
        .collect();

    directives.push("bollard=off");
    directives.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_a_field_are_escaped() {
        let (mut output, input) = io::pipe().unwrap();
        let subscriber = tracing_subscriber::fmt().fmt_fields(EscapedFields).with_ansi(false);
        tracing::subscriber::with_default(
            subscriber.with_writer(std::sync::Mutex::new(input)).finish(),
            || {
                tracing::info!(user = %"\u{1b}[2J\r", "deleted etcd user");
            },
        );
        let line = io::read_to_string(&mut output).unwrap();
        assert!(line.ends_with("deleted etcd user user=\\u{1b}[2J\\r\n"), "{line:?}");
    }

    #[test]
    fn bollard_is_silenced_with_any_filter() {
        assert_eq!(directives("trace,bollard::docker=debug"), "trace,bollard=off");
    }
}
