//! Text tables and terminal colors.

use std::io::IsTerminal;

use console::{Alignment, measure_text_width, pad_str, style};

/// Formats rows under a header, with each column as wide as its widest cell.
pub(crate) fn columns(header: &[&str], rows: &[Vec<String>]) -> String {
    let header: Vec<String> = header.iter().map(|title| (*title).to_owned()).collect();
    let widths = widths(&header, rows);

    let mut text = String::new();
    for cells in std::iter::once(&header).chain(rows) {
        let padded: Vec<_> = cells
            .iter()
            .zip(&widths)
            .map(|(cell, width)| pad_str(cell, *width, Alignment::Left, None))
            .collect();
        text += &format!("{}\n", padded.join("  ").trim_end());
    }
    text
}

/// Formats a cell whose value may be missing.
pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// Formats a table with borders as etcdctl does: centered titles and right-aligned cells.
pub(crate) fn framed(header: &[&str], rows: &[Vec<String>]) -> String {
    let header: Vec<String> = header.iter().map(|title| (*title).to_owned()).collect();
    let widths = widths(&header, rows);

    let rule: String = widths.iter().map(|width| format!("+{}", "-".repeat(width + 2))).collect();
    let rule = format!("{rule}+\n");
    let titles: String = header
        .iter()
        .zip(&widths)
        .map(|(title, width)| format!("| {title:^width$} "))
        .collect();

    let mut lines = String::new();
    for row in rows {
        for (cell, width) in row.iter().zip(&widths) {
            lines += &format!("| {cell:>width$} ");
        }
        lines += "|\n";
    }

    format!("{rule}{titles}|\n{rule}{lines}{rule}")
}

/// Returns the width of the widest cell in each column, including the title.
fn widths(header: &[String], rows: &[Vec<String>]) -> Vec<usize> {
    let width = |cell: &String| measure_text_width(cell);
    header
        .iter()
        .enumerate()
        .map(|(n, title)| {
            let cells = rows.iter().filter_map(|row| row.get(n)).map(width);
            cells.chain([width(title)]).max().unwrap_or_default()
        })
        .collect()
}

/// Returns whether to use colors: the stream is a terminal and `NO_COLOR` is unset or empty (no-color.org).
pub(crate) fn use_colors(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Colors text green, for a healthy state.
pub(crate) fn green(text: &str) -> String {
    style(text).green().force_styling(true).to_string()
}

/// Colors text red, for a problem.
pub(crate) fn red(text: &str) -> String {
    style(text).red().force_styling(true).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up() {
        let text =
            columns(&["NAME", "ID"], &[vec!["demo-x".into(), "1".into()], vec!["a".into(), "22".into()]]);
        assert_eq!(text, "NAME    ID\ndemo-x  1\na       22\n");
    }

    #[test]
    fn colors_take_no_space() {
        let text = columns(&["TYPE", "STATUS"], &[vec![green("Ready"), "True".into()]]);
        assert_eq!(text, format!("TYPE   STATUS\n{}  True\n", green("Ready")));
    }

    #[test]
    fn frames_look_like_those_of_etcdctl() {
        let text = framed(&["ID", "STATUS"], &[vec!["8e9e".into(), "started".into()]]);
        assert_eq!(
            text,
            "+------+---------+\n|  ID  | STATUS  |\n+------+---------+\n| 8e9e | started |\n+------+---------+\n"
        );
    }
}
