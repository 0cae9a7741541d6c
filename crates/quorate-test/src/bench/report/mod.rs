//! Writes results as Markdown to stdout, and appends them to the file named by `QUORATE_BENCH_REPORT`.
//!
//! cargo's own output goes to stderr, so stdout is a complete report. docs/reference/performance.md summarizes it.

pub mod busy;
pub mod process;

use std::{fs::File, io::Write, time::Duration};

/// The report of one benchmark.
pub struct Report {
    file: Option<File>,
}

impl Report {
    /// Opens the report file, if any, so that a bad path fails before a long run rather than after it.
    pub fn open() -> Self {
        let path = std::env::var_os("QUORATE_BENCH_REPORT").filter(|path| !path.is_empty());
        let file = path.map(|path| {
            File::options().create(true).append(true).open(&path).unwrap_or_else(|error| {
                panic!("QUORATE_BENCH_REPORT: cannot write {}: {error}", path.display())
            })
        });
        Self { file }
    }

    /// Writes a paragraph.
    pub fn paragraph(&mut self, text: &str) {
        println!("{text}\n");
        if let Some(file) = &mut self.file {
            writeln!(file, "{text}\n").expect("cannot write the report");
        }
    }

    /// Writes a table. The first column is left-aligned, and the others are right-aligned.
    pub fn table(&mut self, head: &[&str], rows: &[Vec<String>]) {
        let line = |cells: &[String]| format!("| {} |", cells.join(" | "));
        let head: Vec<_> = head.iter().map(|cell| (*cell).to_owned()).collect();
        let rule: Vec<_> = (0..head.len())
            .map(|n| if n == 0 { "---" } else { "---:" }.to_owned())
            .collect();

        let mut lines = vec![line(&head), line(&rule)];
        lines.extend(rows.iter().map(|row| line(row)));
        self.paragraph(&lines.join("\n"));
    }
}

/// Formats a duration in milliseconds, with one decimal below 10 ms.
pub fn ms(time: Duration) -> String {
    let value = time.as_secs_f64() * 1e3;
    if value < 10.0 {
        format!("{value:.1} ms")
    } else {
        format!("{value:.0} ms")
    }
}

/// Formats a duration in seconds.
pub fn s(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

/// Returns the nearest-rank quantile, where `part` is between 0 and 1.
pub fn quantile<T: Copy + Ord + Default>(values: &[T], part: f64) -> T {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    let at = (part * sorted.len() as f64).ceil() as usize;
    sorted.get(at.saturating_sub(1)).copied().unwrap_or_default()
}

/// Formats up to three durations as a list, and more as the median and the range.
pub fn format_durations(times: &[Duration]) -> String {
    match (times.iter().min(), times.iter().max()) {
        (Some(least), Some(most)) if times.len() > 3 => {
            format!("{} ({} – {})", s(quantile(times, 0.5)), s(*least), s(*most))
        }
        _ => times.iter().map(|time| s(*time)).collect::<Vec<_>>().join(", "),
    }
}
