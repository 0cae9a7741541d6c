//! The Chinese pages have the same structure and commands as the English pages.

use quorate_test::pages::{self, Block, Page};

/// Returns a block's lines without comments, which are translated.
fn commands(block: &Block) -> Vec<String> {
    let bare = block.text.lines().map(|line| {
        let comment = line.starts_with('#').then_some(0).or_else(|| line.find(" #"));
        comment.map_or(line, |at| &line[..at]).trim_end().to_owned()
    });
    bare.filter(|line| !line.is_empty()).collect()
}

/// Returns the numbers of headings, list items, table rows and links, which a translation must keep.
fn outline(page: &Page) -> [usize; 4] {
    let lines: Vec<_> = page.prose().into_iter().map(|(_, line)| line.trim_start()).collect();
    let count = |matches: fn(&str) -> bool| lines.iter().filter(|line| matches(line)).count();
    [
        count(|line| line.starts_with('#')),
        count(|line| {
            line.starts_with("* ") || line.split_once(". ").is_some_and(|(n, _)| n.parse::<u8>().is_ok())
        }),
        count(|line| line.starts_with('|')),
        lines.iter().map(|line| line.matches("](").count()).sum(),
    ]
}

#[test]
fn translations_match_the_english_pages() {
    let pages = pages::all_under("docs/zh-CN");
    let pairs = pages.iter().map(|page| {
        let rest = page.path.strip_prefix("docs/zh-CN").unwrap();
        (page.clone(), Page::read(std::path::Path::new("docs").join(rest)))
    });
    let front = (Page::read("README.zh-CN.md"), Page::read("README.md"));
    let mut count = 0;
    for (chinese, english) in pairs.chain([front]) {
        let (ours, theirs) = (chinese.blocks(), english.blocks());
        let name = chinese.path.display();
        assert_eq!(outline(&chinese), outline(&english), "{name}: headings, list items, table rows, links");
        assert_eq!(ours.len(), theirs.len(), "{name} and {} differ in blocks", english.path.display());
        for (one, other) in ours.iter().zip(&theirs) {
            count += 1;
            let at = format!("{name}:{} and line {}", one.line, other.line);
            assert_eq!((&one.info, commands(one)), (&other.info, commands(other)), "{at}");
            assert_eq!(one.not_run.is_some(), other.not_run.is_some(), "{at}");
        }
    }
    assert!(count > 20, "only {count} blocks were compared");
}
