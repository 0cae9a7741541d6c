//! Fits tables and messages to the width of a terminal.
//!
//! Programs read the columns from a pipe or a file, so only a terminal gets fewer of them.

use std::{
    io::{stderr, stdout},
    os::fd::AsFd,
};

use quorate_util::text::printable_lines;
use rustix::termios::tcgetwinsize;

use console::measure_text_width;

use super::table;

/// The width of a terminal that reports none, such as a serial console.
const DEFAULT_WIDTH: usize = 80;
/// The space between two columns.
const GAP: usize = 2;
/// The indentation of a last cell that has moved below its row.
const INDENT: &str = "  ";

/// How much room the output has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    /// All columns, and lines of any length.
    Full,
    /// Lines of at most this many characters.
    Fitted(usize),
}

impl Layout {
    pub(crate) fn for_stdout() -> Self {
        Self::for_stream(stdout())
    }

    pub(crate) fn for_stderr() -> Self {
        Self::for_stream(stderr())
    }

    fn for_stream(stream: impl AsFd) -> Self {
        match tcgetwinsize(stream).map(|size| size.ws_col) {
            Ok(0) => Self::Fitted(DEFAULT_WIDTH),
            Ok(width) => Self::Fitted(width.into()),
            Err(_) => Self::Full,
        }
    }

    /// Returns whether no line of `text` is too long.
    pub(crate) fn has_room_for(self, text: &str) -> bool {
        match self {
            Self::Full => true,
            Self::Fitted(width) => text.lines().all(|line| measure_text_width(line) <= width),
        }
    }

    /// Formats a table. See [`Table::fit`] for `optional`.
    pub(crate) fn table(self, header: &[&str], rows: &[Vec<String>], optional: &[&str]) -> String {
        match self {
            Self::Full => table::columns(header, rows),
            Self::Fitted(width) => Table::new(header, rows).fit(width, optional),
        }
    }

    /// Formats a text after its label. On a terminal, further lines are indented by the width of the label.
    pub(crate) fn paragraph(self, label: &str, text: &str) -> String {
        let text = &printable_lines(text);
        let Self::Fitted(width) = self else {
            return format!("{label}{text}\n");
        };

        let indent = label.chars().count();
        let lines = wrap(text, width.saturating_sub(indent));
        format!("{label}{}\n", lines.join(&format!("\n{}", " ".repeat(indent))))
    }
}

/// A table for a terminal.
pub(crate) struct Table<'a> {
    columns: Vec<Column<'a>>,
    row_count: usize,
}

struct Column<'a> {
    title: &'a str,
    cells: Vec<&'a str>,
}

impl Column<'_> {
    fn width(&self) -> usize {
        self.cells
            .iter()
            .copied()
            .chain([self.title])
            .map(measure_text_width)
            .max()
            .unwrap_or_default()
    }
}

impl<'a> Table<'a> {
    /// Creates a table without the columns that have no value in any row.
    pub(crate) fn new(header: &[&'a str], rows: &'a [Vec<String>]) -> Self {
        let mut columns = Vec::new();
        for (index, title) in header.iter().enumerate() {
            let cells = Vec::from_iter(rows.iter().map(|row| row.get(index).map_or("-", String::as_str)));
            if cells.iter().any(|cell| *cell != "-") {
                columns.push(Column { title, cells });
            }
        }
        Self { columns, row_count: rows.len() }
    }

    /// Removes the columns with these titles.
    pub(crate) fn without(mut self, titles: &[&str]) -> Self {
        self.columns.retain(|column| !titles.contains(&column.title));
        self
    }

    /// Formats the table with those `optional` columns that fit, which are listed with the most useful first.
    ///
    /// No cell is ever cut. If a row is still too wide, its last cell moves below it.
    pub(crate) fn fit(self, width: usize, optional: &[&str]) -> String {
        let omitted = self.omitted(width, optional);
        let Self { columns, row_count } = self.without(&omitted);
        let Some((last, leading)) = columns.split_last() else {
            return String::new();
        };

        let widths = Vec::from_iter(leading.iter().map(Column::width));
        let titles = leading.iter().map(|column| column.title);
        let mut text = line(titles, &widths, last.title, width);
        for row in 0..row_count {
            let cells = leading.iter().filter_map(|column| column.cells.get(row).copied());
            text += &line(cells, &widths, last.cells.get(row).unwrap_or(&""), width);
        }
        text
    }

    /// Returns the optional columns for which there is no room.
    fn omitted<'t>(&self, width: usize, optional: &[&'t str]) -> Vec<&'t str> {
        let required = self.columns.iter().filter(|column| !optional.contains(&column.title));
        let required_width: usize = required.map(|column| column.width() + GAP).sum();
        let mut room = (width + GAP).saturating_sub(required_width);

        let mut omitted = Vec::new();
        for title in optional {
            let column = self.columns.iter().find(|column| column.title == *title);
            match room.checked_sub(column.map_or(0, |column| column.width() + GAP)) {
                Some(rest) => room = rest,
                None => omitted.push(*title),
            }
        }
        omitted
    }
}

/// Formats one row, with its last cell below it if that does not fit beside the others.
fn line<'a>(leading: impl Iterator<Item = &'a str>, widths: &[usize], last: &str, width: usize) -> String {
    let mut text = String::new();
    for (cell, column_width) in leading.zip(widths) {
        text += cell;
        text += &" ".repeat(column_width + GAP - measure_text_width(cell));
    }

    if measure_text_width(&text) + measure_text_width(last) <= width {
        return format!("{}\n", (text + last).trim_end());
    }
    format!("{}\n{}", text.trim_end(), Layout::Fitted(width).paragraph(INDENT, last))
}

/// Breaks a text at spaces. A longer word, such as a URL, gets a line of its own and stays whole.
fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in words(text) {
        match lines.last_mut() {
            Some(line) if measure_text_width(line) + 1 + measure_text_width(word) <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Splits a text at spaces, except inside backticks, so that a command can be copied in one piece.
fn words(text: &str) -> impl Iterator<Item = &str> {
    let has_pairs = text.matches('`').count().is_multiple_of(2);
    let mut is_in_command = false;
    text.split(move |character| {
        if has_pairs && character == '`' {
            is_in_command = !is_in_command;
        }
        character == ' ' && !is_in_command
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(cells: &[&[&str]]) -> Vec<Vec<String>> {
        cells
            .iter()
            .map(|row| row.iter().map(|cell| (*cell).to_owned()).collect())
            .collect()
    }

    #[test]
    fn the_most_useful_columns_that_fit_are_shown() {
        let rows = rows(&[&["a", "8e9e05c5", "https://a:2379", "-"]]);
        let table = |layout: Layout| layout.table(&["NAME", "ID", "URL", "ALARMS"], &rows, &["URL", "ID"]);

        assert_eq!(table(Layout::Fitted(30)), "NAME  ID        URL\na     8e9e05c5  https://a:2379\n");
        assert_eq!(table(Layout::Fitted(29)), "NAME  URL\na     https://a:2379\n");
        assert_eq!(table(Layout::Fitted(19)), "NAME  ID\na     8e9e05c5\n");
        assert_eq!(table(Layout::Fitted(1)).lines().last(), Some("a"));
        assert!(table(Layout::Full).starts_with("NAME  ID        URL             ALARMS\n"));
    }

    #[test]
    fn a_long_last_cell_moves_below_its_row() {
        let rows = rows(&[&["a", "healthy"], &["b", "not ready: run `quorate replace b` now"]]);
        assert_eq!(
            Layout::Fitted(24).table(&["NAME", "STATE"], &rows, &[]),
            "NAME  STATE\na     healthy\nb\n  not ready: run\n  `quorate replace b`\n  now\n"
        );
    }

    #[test]
    fn a_paragraph_keeps_long_words_whole() {
        let text = "see https://example.com/a/long/path or ` this";
        assert_eq!(
            Layout::Fitted(12).paragraph("note ", text),
            "note see\n     https://example.com/a/long/path\n     or `\n     this\n"
        );
        assert_eq!(Layout::Full.paragraph("note ", text), format!("note {text}\n"));
    }
}
