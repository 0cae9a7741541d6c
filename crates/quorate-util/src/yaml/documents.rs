//! Splits a multi-document YAML file, as accepted by kubectl.

/// The characters that end a line in YAML.
const LINE_BREAKS: [char; 2] = ['\n', '\r'];

/// One document of a YAML file.
#[derive(Debug, Clone, Copy)]
pub struct Document<'a> {
    text: &'a str,
    start: usize,
    end: usize,
}

impl<'a> Document<'a> {
    /// Returns the text of this document only.
    pub fn alone(self) -> &'a str {
        self.text.get(self.start..self.end).unwrap_or_default()
    }

    /// Returns the whole file with the other documents replaced by spaces, so that lines, columns and byte
    /// offsets match the original. This copies the whole file, so avoid calling it for each of many
    /// documents.
    pub fn in_place(self) -> String {
        blank_outside(self.text, self.start, self.end)
    }
}

/// Returns the non-empty documents of `text` in order, each padded as by [`Document::in_place`].
pub fn documents(text: &str) -> Vec<String> {
    split(text).map(Document::in_place).collect()
}

/// Returns the non-empty documents of `text` in order, without copying them.
pub fn split(text: &str) -> impl Iterator<Item = Document<'_>> {
    let mut documents = Vec::new();
    let mut start = 0;
    let mut offset = 0;

    for line in text.split_inclusive(LINE_BREAKS) {
        if opens_document(line) {
            documents.push((start, offset));
            start = offset;
        }
        offset += line.len();
        if closes_document(line) {
            documents.push((start, offset));
            start = offset;
        }
    }
    documents.push((start, offset));

    documents
        .into_iter()
        .map(move |(start, end)| Document { text, start, end })
        .filter(|document| document.alone().split(LINE_BREAKS).any(has_content))
}

/// YAML reserves the markers `---` and `...` at the start of a line, even inside block scalars.
fn opens_document(line: &str) -> bool {
    marker(line, "---").is_some()
}

fn closes_document(line: &str) -> bool {
    marker(line, "...").is_some()
}

fn marker<'a>(line: &'a str, marker: &str) -> Option<&'a str> {
    line.strip_prefix(marker)
        .filter(|rest| rest.is_empty() || rest.starts_with([' ', '\t', '\r', '\n']))
}

fn has_content(line: &str) -> bool {
    let rest = marker(line, "---").or_else(|| marker(line, "...")).unwrap_or(line);
    let rest = rest.trim_start_matches('\u{feff}').trim();
    !rest.is_empty() && !rest.starts_with(['#', '%'])
}

fn blank_outside(text: &str, start: usize, end: usize) -> String {
    let before = blank(text.get(..start).unwrap_or_default());
    let inside = text.get(start..end).unwrap_or_default();
    let after = blank(text.get(end..).unwrap_or_default());
    format!("{before}{inside}{after}")
}

/// Replaces each byte, not each character, with a space to preserve byte offsets.
fn blank(text: &str) -> String {
    text.bytes()
        .map(char::from)
        .map(|c| if LINE_BREAKS.contains(&c) { c } else { ' ' })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_keep_their_position_in_the_file() {
        let text = "# é\na: 1\n---\n\n# only a comment\n---\nb: |\n  ---x\n  --- y\n...\n--- {c: 1}\n";
        let found = documents(text);
        assert_eq!(found.len(), 3, "{found:?}");
        for item in &found {
            assert_eq!(item.len(), text.len());
            assert_eq!(item.lines().count(), text.lines().count());
        }
        assert_eq!(found[1].trim(), "---\nb: |\n  ---x\n  --- y\n...");
        assert_eq!(found[1].lines().position(|line| line.starts_with("b:")), Some(6));
    }

    #[test]
    fn empty_documents_are_skipped() {
        for text in ["", "\n\n", "# hi\n", "---\n", "---\n# hi\n---\n...\n", "\u{feff}"] {
            assert!(documents(text).is_empty(), "{text:?}");
        }
        assert_eq!(documents("%YAML 1.2\n---\na: 1\n").len(), 1);
    }
}
