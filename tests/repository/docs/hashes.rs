//! Pages for users name no commit hash, because users know only releases.

use quorate_test::pages;

use super::convention::all_pages;

/// Returns whether a line has a short or a full hash. The IDs of containers, members and clusters have other lengths.
fn has_hash(line: &str) -> bool {
    line.split(|c: char| !c.is_ascii_alphanumeric()).any(|word| {
        matches!(word.len(), 7..=10 | 40)
            && word.chars().all(|c| matches!(c, '0'..='9' | 'a'..='f'))
            && word.contains(char::is_numeric)
            && word.contains(char::is_alphabetic)
            && word != "ed25519"
    })
}

#[test]
fn pages_for_users_name_no_commit() {
    assert!(has_hash("an upgrade from `08effe3`.") && has_hash("从08effe3升级"));
    assert!(!has_hash("1572864 bytes of timeline 32f97a32823dd74e"));
    let mut wrong = Vec::new();
    let all = all_pages().into_iter().chain(pages::all_under("charts"));
    for page in all.filter(|page| !page.path.starts_with("docs/development")) {
        for (number, line) in page.prose() {
            if has_hash(line) {
                wrong.push(format!("{}:{number}: {line}", page.path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "name a release, or move the text to docs/development: {wrong:#?}");
}
