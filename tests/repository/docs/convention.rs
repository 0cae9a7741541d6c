//! Every block of commands is run by a test, is a transcript, or states why it is not run.

use quorate_test::{
    pages::{self, Page},
    terminal::sections,
    tree,
};

/// The pages whose blocks are run.
const RUN: [&str; 8] = [
    // Run by run.rs.
    "docs/concepts/manual-operation.md",
    "docs/getting-started/local.md",
    // Run by tests/kubernetes/documentation.rs.
    "docs/getting-started/kubernetes.md",
    // Run by tests/kubernetes/first_hour.rs.
    "docs/getting-started/tour.md",
    // chinese.rs checks that these have the same commands as the pages above.
    "docs/zh-CN/concepts/manual-operation.md",
    "docs/zh-CN/getting-started/local.md",
    "docs/zh-CN/getting-started/kubernetes.md",
    "docs/zh-CN/getting-started/tour.md",
];

/// The directories of the emergency procedures.
const PROCEDURES: [&str; 2] = ["docs/troubleshooting", "docs/runbooks"];

/// The tests that run the emergency procedures.
const PROCEDURE_TESTS: [&str; 8] = [
    "tests/kubernetes/procedures/alerts.rs",
    "tests/kubernetes/procedures/database.rs",
    "tests/kubernetes/procedures/disasters.rs",
    "tests/kubernetes/procedures/site.rs",
    "tests/hosts/backups/procedures.rs",
    "tests/hosts/monitoring.rs",
    "tests/local/monitoring/prometheus.rs",
    "tests/registrator/outages/runbooks.rs",
];

/// The directories of the guides.
pub const GUIDES: [&str; 2] = ["docs/guides", "docs/clients"];

/// The tests that run the guides, besides [`PROCEDURE_TESTS`].
const GUIDE_TESTS: [&str; 7] = [
    "crates/quorate-test/src/kubernetes/reader.rs",
    "tests/hosts/migration/from_v2.rs",
    "tests/kubernetes/charts/operator_chart/mod.rs",
    "tests/kubernetes/cloud/production.rs",
    "tests/kubernetes/procedures/guides.rs",
    "tests/registrator/outages/shipped/mod.rs",
    "tests/registrator/outages/shipped/shell.rs",
];

/// The registrator's tests select a block by its page and a text, instead of by its section.
const DOCKER_BLOCKS: [(&str, &str); 5] = [
    ("clients/service-discovery#", "--scale"),
    ("guides/registrator#", "docker run -d --name=registrator"),
    ("guides/registrator#", "-dry-run"),
    ("guides/registrator#", "unclaimed:"),
    ("guides/registrator#", "docker compose up --wait"),
];

/// The other languages that a block may have.
const OTHERS: [&str; 8] = ["console", "text", "text output", "yaml", "json", "promql", "go", "rust"];

/// Returns every page of the manual.
pub fn all_pages() -> Vec<Page> {
    let mut all = pages::all_under("docs");
    for entry in std::fs::read_dir(pages::ROOT).unwrap().flatten() {
        let name = entry.file_name();
        if name.to_string_lossy().ends_with(".md") {
            all.push(Page::read(name));
        }
    }
    all.push(Page::read("examples/README.md"));
    all
}

#[test]
fn every_block_of_commands_is_run_or_says_why_not() {
    let mut wrong = Vec::new();
    for page in all_pages() {
        let path = page.path.to_string_lossy().into_owned();
        let english = path.replace("zh-CN/", "");
        for block in page.blocks() {
            let at = format!("{path}:{}", block.line);
            match (block.info.as_str(), &block.not_run) {
                ("sh run", None) if RUN.contains(&path.as_str()) => {}
                ("sh run", None) if PROCEDURES.iter().chain(&GUIDES).any(|dir| english.starts_with(dir)) => {}
                ("sh run", None) => wrong.push(format!("{at}: no test runs the blocks of this page")),
                ("sh run", Some(_)) => {
                    wrong.push(format!("{at}: the block is run, but has a `not run` comment"))
                }
                ("sh" | "console", Some(reason)) if !reason.trim().is_empty() => {}
                ("sh", _) => wrong.push(format!("{at}: use `sh run`, or add `<!-- not run: REASON -->`")),
                (other, None) if OTHERS.contains(&other) => {}
                (other, _) => wrong.push(format!("{at}: {other:?} is not sh, sh run or one of {OTHERS:?}")),
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_page_that_is_run_has_something_to_run() {
    for path in RUN {
        let blocks = Page::read(path).blocks();
        assert!(blocks.iter().any(|block| block.info == "sh run"), "{path} has no block that is run");
    }
}

#[test]
fn every_command_block_of_the_guides_has_a_test_or_a_reason() {
    let tests = GUIDE_TESTS.map(tree::read).concat() + &PROCEDURE_TESTS.map(tree::read).concat();
    let mut untested = Vec::new();
    for (name, section) in GUIDES.into_iter().flat_map(pages::all_under).flat_map(|page| sections(&page)) {
        for block in section.blocks().iter().filter(|block| block.is_run()) {
            let docker = DOCKER_BLOCKS
                .iter()
                .find(|(page, text)| name.starts_with(page) && block.text.contains(text));
            if !tests.contains(&format!("\"{}\"", docker.map_or(name.as_str(), |(_, text)| *text))) {
                untested.push(format!("{name}, line {}", block.line));
            }
        }
    }
    assert!(untested.is_empty(), "run these blocks, or add `<!-- not run: REASON -->`: {untested:#?}");
}

/// A test that names a section must run all of its blocks, which its terminal checks.
#[test]
fn every_emergency_procedure_has_a_test() {
    let tests = PROCEDURE_TESTS.map(tree::read).concat();
    for (name, section) in PROCEDURES
        .into_iter()
        .flat_map(pages::all_under)
        .flat_map(|page| sections(&page))
    {
        let alert = name.strip_prefix("runbooks/").and_then(|rest| rest.strip_suffix("#diagnosis"));
        let is_named = tests.contains(&format!("\"{}\"", alert.unwrap_or(&name)));
        for block in section.blocks() {
            assert!(!["sh", "console"].contains(&block.info.as_str()), "{name}: use `sh run`");
            assert!(block.info != "sh run" || is_named, "{name} is in none of {PROCEDURE_TESTS:?}");
        }
    }
}
