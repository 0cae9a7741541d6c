//! Reads the paths that Rust source code names, for the tests of the architecture.

use std::{
    fs,
    path::{Path, PathBuf},
};

use proc_macro2::{Delimiter, TokenStream, TokenTree};

/// Returns the Rust files below a directory.
pub fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    entries
        .flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] })
        .filter(|path| path.extension().is_some_and(|extension| extension == "rs"))
        .collect()
}

/// Returns the segments of every path with at least two segments, also inside macro calls. A braced `use` yields
/// one path per item.
pub fn paths(source: &str) -> Vec<Vec<String>> {
    let mut paths = Vec::new();
    collect(source.parse().unwrap(), &[], &mut paths);
    paths.retain(|path| path.len() > 1);
    paths
}

fn collect(tokens: TokenStream, prefix: &[String], paths: &mut Vec<Vec<String>>) {
    let mut path = prefix.to_vec();
    let mut colons = 0;

    for token in tokens {
        if matches!(&token, TokenTree::Punct(punct) if punct.as_char() == ':') {
            colons += 1;
            continue;
        }

        let continues = colons == 2;
        colons = 0;
        if !continues && path.len() > prefix.len() {
            paths.push(path);
            path = prefix.to_vec();
        }

        match token {
            TokenTree::Ident(name) => path.push(name.to_string()),
            TokenTree::Punct(punct) if continues && punct.as_char() == '*' => path.push("*".to_owned()),
            TokenTree::Group(group) if continues && group.delimiter() == Delimiter::Brace => {
                collect(group.stream(), &path, paths);
                path = prefix.to_vec();
            }
            TokenTree::Group(group) => collect(group.stream(), &[], paths),
            _ => {}
        }
    }

    if path.len() > prefix.len() {
        paths.push(path);
    }
}
