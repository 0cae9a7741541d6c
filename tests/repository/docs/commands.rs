//! Every `quorate` command in a code block of the manual is accepted by the command-line parser.

use clap::CommandFactory;
use quorate::cli::Cli;
use quorate_test::pages::Block;

use super::convention::all_pages;

/// Returns the arguments of each `quorate` command in a block, up to the first pipe, redirection or comment.
fn commands(block: &Block) -> Vec<Vec<&str>> {
    let prefix = match block.info.as_str() {
        "console" => "$ quorate ",
        "sh" | "sh run" => "quorate ",
        _ => return Vec::new(),
    };
    let lines = block.text.lines().filter_map(|line| line.strip_prefix(prefix));
    let is_argument = |word: &&str| !word.starts_with(['|', '>', '#', '&']);
    lines.map(|line| line.split_whitespace().take_while(is_argument).collect()).collect()
}

#[test]
fn every_command_parses() {
    let (mut count, mut errors) = (0, Vec::new());
    for page in all_pages() {
        for block in page.blocks() {
            for arguments in commands(&block) {
                count += 1;
                if let Err(error) =
                    Cli::command().try_get_matches_from(["quorate"].into_iter().chain(arguments))
                {
                    errors.push(format!("{}:{}: {error}", page.path.display(), block.line));
                }
            }
        }
    }
    assert!(count > 40, "only {count} commands were found");
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

/// On OpenShift, the short name `etcd` selects the control plane's own resource.
#[test]
fn no_kubectl_command_uses_the_short_name() {
    for page in all_pages() {
        for (_, command) in page.text.lines().filter_map(|line| line.split_once("kubectl ")) {
            let words = Vec::from_iter(
                command.split([' ', '/']).take_while(|word| !word.contains('`') && *word != "--"),
            );
            let is_short =
                |pair: &[&str]| pair[1] == "etcd" && !["-c", "--container", "readyz"].contains(&pair[0]);
            assert!(!words.windows(2).any(is_short), "{}: kubectl {command}", page.path.display());
        }
    }
}
