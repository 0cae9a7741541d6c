//! A minimal Markdown reader for the manual's code blocks and headings.

use std::path::{Path, PathBuf};

use crate::tree;
pub use crate::tree::ROOT;

/// A fenced block.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// The info string, such as `sh run`.
    pub info: String,
    /// The contents, without the fence's indentation.
    pub text: String,
    /// The line number of the opening fence.
    pub line: usize,
    /// The reason in the `not run` comment above the block.
    pub not_run: Option<String>,
}

impl Block {
    /// Returns whether the block has commands, and no reason for not running them.
    pub fn is_run(&self) -> bool {
        ["sh run", "console"].contains(&self.info.as_str()) && self.not_run.is_none()
    }

    /// Returns what a reader copies: the whole block, or the commands of a transcript.
    pub fn code(&self) -> String {
        if self.info != "console" {
            return self.text.clone();
        }

        let mut code = String::new();
        for line in self.text.split_inclusive('\n') {
            let is_continuation = code.ends_with("\\\n");
            if is_continuation {
                code.push_str(line);
            } else if let Some(command) = line.strip_prefix("$ ") {
                code.push_str(command);
            }
        }
        code
    }
}

/// Replaces the manual's placeholders that have a syntax with valid values, for checks that run nothing.
pub fn with_sample_values(text: &str) -> String {
    [
        ("PUBLIC_KEY", "age1t7rxyev2z3rw82stdlrrepyc39nvn86l5078zqkf5uasdy86jp6svpy7pa"),
        ("SOURCE_URL", "http://127.0.0.1:2379"),
        ("GOOD_REVISION", "5"),
        (" TIME", " 2026-12-26T17:22:29Z"),
        (" NAME=", " host1="),
        ("=ADDRESS", "=10.9.17.201"),
        (" COPY", " /copy"),
        (" PVC", " demo-abcde"),
    ]
    .iter()
    .fold(text.to_owned(), |text, (placeholder, value)| text.replace(placeholder, value))
}

/// A page of the documentation.
#[derive(Debug, Clone)]
pub struct Page {
    /// The path, relative to the repository.
    pub path: PathBuf,
    pub text: String,
}

impl Page {
    /// Reads a page, given its path relative to the repository.
    pub fn read(path: impl AsRef<Path>) -> Self {
        let path = path.as_ref().to_owned();
        let text = tree::read(path.to_str().unwrap());
        Self { path, text }
    }

    /// All fenced blocks.
    pub fn blocks(&self) -> Vec<Block> {
        let mut blocks: Vec<Block> = Vec::new();
        let mut open: Option<Block> = None;
        let mut above = "";
        let mut indent = "";

        for (number, line) in self.text.lines().enumerate() {
            match &mut open {
                Some(block) if line.trim() == "```" => {
                    blocks.push(block.clone());
                    open = None;
                }
                Some(block) => {
                    block.text.push_str(line.strip_prefix(indent).unwrap_or(line));
                    block.text.push('\n');
                }
                None => {
                    if let Some(info) = line.trim_start().strip_prefix("```") {
                        indent = &line[..line.len() - line.trim_start().len()];
                        open = Some(Block {
                            info: info.trim().to_owned(),
                            text: String::new(),
                            line: number + 1,
                            not_run: not_run_reason(above),
                        });
                    }
                }
            }

            if !line.trim().is_empty() {
                above = line;
            }
        }

        assert!(open.is_none(), "{}: a block has no end: {open:?}", self.path.display());
        blocks
    }

    /// The text outside of blocks, line by line with its number.
    pub fn prose(&self) -> Vec<(usize, &str)> {
        let mut inside = false;
        let mut lines = Vec::new();
        for (number, line) in self.text.lines().enumerate() {
            if line.trim_start().starts_with("```") {
                inside = !inside;
            } else if !inside {
                lines.push((number + 1, line));
            }
        }
        lines
    }

    /// The anchors of its headings, as GitHub and mdBook generate them.
    pub fn anchors(&self) -> Vec<String> {
        let mut anchors: Vec<String> = Vec::new();
        for (_, line) in self.prose() {
            let title = line.trim_start_matches('#');
            if title.len() == line.len() || !title.starts_with(' ') {
                continue;
            }

            let base = slug(title);
            let duplicates = anchors.iter().filter(|anchor| **anchor == base).count();
            let anchor = if duplicates == 0 {
                base
            } else {
                format!("{base}-{duplicates}")
            };
            anchors.push(anchor);
        }

        anchors
    }
}

fn not_run_reason(line: &str) -> Option<String> {
    let reason = line.trim().strip_prefix("<!-- not run: ")?.strip_suffix(" -->")?;
    Some(reason.to_owned())
}

fn slug(title: &str) -> String {
    let mut slug = title.trim().to_lowercase();
    slug.retain(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    slug.replace(' ', "-")
}

/// Returns all pages under a directory of the repository, sorted by path.
pub fn all_under(dir: &str) -> Vec<Page> {
    let mut pages = Vec::new();
    let mut dirs = vec![Path::new(ROOT).join(dir)];
    while let Some(next) = dirs.pop() {
        for entry in std::fs::read_dir(&next).unwrap().flatten() {
            let path = entry.path();
            if path.is_dir() {
                dirs.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                pages.push(Page::read(path.strip_prefix(ROOT).unwrap()));
            }
        }
    }

    pages.sort_by(|left, right| left.path.cmp(&right.path));
    pages
}
