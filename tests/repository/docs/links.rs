//! Links and file names in the manual refer to things that exist.

use std::path::{Component, Path, PathBuf};

use quorate_test::pages::{Page, ROOT};

use super::convention::all_pages;

/// Returns the target and line number of each link and image on a page.
fn links(page: &Page) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    let text: Vec<(usize, &str)> = page.prose();
    for (number, line) in text {
        // Inline code contains no links.
        let outside: String = line.split('`').step_by(2).collect::<Vec<_>>().join("``");
        for part in outside.split("](").skip(1) {
            let target = part.split(')').next().unwrap_or_default();
            found.push((number, target.to_owned()));
        }
    }
    found
}

/// Resolves `.` and `..` in a path.
fn normalize(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut plain, part| {
        match part {
            Component::ParentDir => {
                plain.pop();
            }
            Component::CurDir => {}
            other => plain.push(other),
        }
        plain
    })
}

/// Returns the problem with a link, or `None` if the link resolves.
fn problem(page: &Page, target: &str) -> Option<String> {
    if let Some(rest) = target.strip_prefix("https://") {
        let host = rest.split(['/', '#']).next().unwrap_or_default();
        return (!host.contains('.') || rest.contains(' ')).then(|| "is not a valid URL".to_owned());
    }
    if target.contains("://") {
        return Some("is neither a file nor https".to_owned());
    }
    let (file, anchor) = target
        .split_once('#')
        .map_or((target, None), |(file, anchor)| (file, Some(anchor)));
    let path = match file {
        "" => page.path.clone(),
        file => normalize(&page.path.parent().unwrap_or(Path::new("")).join(file)),
    };
    if !Path::new(ROOT).join(&path).exists() {
        return Some(format!("leads to {}, which does not exist", path.display()));
    }
    if Path::new(ROOT).join(&path).is_dir() {
        return Some("is a directory, which the website cannot show".to_owned());
    }
    let anchor = anchor?;
    let other = Page::read(&path);
    (!other.anchors().iter().any(|item| item == anchor))
        .then(|| format!("{} has no heading #{anchor}, only {:?}", path.display(), other.anchors()))
}

#[test]
fn every_link_resolves() {
    let mut wrong = Vec::new();
    let mut count = 0;
    for page in all_pages() {
        for (line, target) in links(&page) {
            count += 1;
            if let Some(problem) = problem(&page, &target) {
                wrong.push(format!("{}:{line}: {target} {problem}", page.path.display()));
            }
        }
    }
    assert!(count > 100, "only {count} links were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The website shows only the pages that the index lists, and the runbooks.
#[test]
fn every_page_is_listed_in_an_index() {
    let mut listed = vec![PathBuf::from("README.md"), PathBuf::from("docs/README.md")];
    for directory in ["docs", "docs/runbooks"].map(Path::new) {
        let index = Page::read(directory.join("README.md"));
        listed.extend(links(&index).into_iter().map(|(_, target)| normalize(&directory.join(target))));
    }
    let missing: Vec<_> = all_pages()
        .into_iter()
        .map(|page| page.path)
        .filter(|path| !listed.contains(path))
        .collect();
    assert!(missing.is_empty(), "docs/README.md does not list {missing:?}");
}

#[test]
fn files_that_are_named_exist() {
    let dirs =
        ["tests/", "src/", "crates/", "scripts/", "benches/", "crds/", "deploy/", "charts/", "examples/"];
    let (mut count, mut wrong) = (0, Vec::new());
    for page in all_pages() {
        for (line, text) in page.prose() {
            for named in text.split('`').skip(1).step_by(2) {
                let is_path =
                    dirs.iter().any(|dir| named.starts_with(dir)) && !named.contains(['*', ' ', '…']);
                if is_path {
                    count += 1;
                    if !Path::new(ROOT).join(named).exists() {
                        wrong.push(format!("{}:{line}: {named}", page.path.display()));
                    }
                }
            }
        }
    }
    assert!(count > 30 && wrong.is_empty(), "{count} paths are named, and these do not exist: {wrong:#?}");
}

#[test]
fn a_broken_link_is_detected() {
    let page = Page { path: "docs/x.md".into(), text: String::new() };
    for wrong in [
        "nothing.md",
        "README.md#nothing",
        "http://example.com",
        "https://nohost",
        "../README.mdx",
        "../deploy",
    ] {
        assert!(problem(&page, wrong).is_some(), "{wrong}");
    }
    for right in ["README.md", "../README.md#features", "../deploy/crds.yaml", "https://etcd.io/docs"] {
        assert_eq!(problem(&page, right), None, "{right}");
    }
}
