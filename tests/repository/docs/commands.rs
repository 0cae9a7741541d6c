//! Every `quorate` command in a code block of the manual or in a sentence of a guide is accepted by the command-line
//! parser, and the guides' commands name their cluster.

use quorate_test::{
    pages::{self, Block, with_sample_values},
    terminal::sections,
};

use super::convention::{GUIDES, all_pages};

/// Returns the arguments of each `quorate` command in a block, up to the first pipe, redirection or comment.
fn commands(block: &Block) -> Vec<Vec<&str>> {
    let prefix = match block.info.as_str() {
        "console" => "$ quorate ",
        "sh" | "sh run" => "quorate ",
        _ => return Vec::new(),
    };
    let lines = block.text.lines().filter_map(|line| line.strip_prefix(prefix));
    let is_argument = |word: &&str| !word.starts_with(['|', '>', '#', '&']);
    lines
        .map(|line| line.split_whitespace().take_while(is_argument).collect())
        .collect()
}

#[test]
fn every_command_parses() {
    let (mut count, mut errors) = (0, Vec::new());
    for page in all_pages() {
        for block in page.blocks() {
            let block = Block { text: with_sample_values(&block.text), ..block };
            for arguments in commands(&block) {
                count += 1;
                if let Err(error) =
                    quorate::command().try_get_matches_from(["quorate"].into_iter().chain(arguments))
                {
                    errors.push(format!("{}:{}: {error}", page.path.display(), block.line));
                }
            }
        }
    }
    assert!(count > 40, "only {count} commands were found");
    assert!(errors.is_empty(), "{}", errors.join("\n"));
}

/// Checks a `quorate` command. Unless the reader is told to run it, it may be only the name of a command or of its flag.
fn check(arguments: &str, is_instruction: bool, on_kubernetes: bool) -> Result<(), String> {
    let (root, line) = (quorate::command(), with_sample_values(arguments));
    let words = Vec::from_iter(line.split_whitespace());
    let (mut command, mut rest) = (&root, &words[..]);
    while let Some(inner) = rest.first().and_then(|word| command.find_subcommand(word)) {
        (command, rest) = (inner, &rest[1..]);
    }
    let is_name = matches!(rest, [] | ["-f" | "--prefix"]);
    if !is_name {
        root.clone()
            .try_get_matches_from(["quorate"].iter().chain(&words).copied())
            .map_err(|error| error.to_string())?;
    }
    let needs_cluster = on_kubernetes && command.get_arguments().any(|flag| flag.get_id() == "namespace");
    let names_cluster = rest.iter().any(|word| ["-n", "--dir", "--store"].contains(word));
    if needs_cluster && !names_cluster && (is_instruction || !is_name) {
        return Err("add `demo -n prod`".into());
    }
    Ok(())
}

#[test]
fn the_commands_of_the_guides_parse_and_name_their_cluster() {
    // These pages and sections use the reader's cluster directory, or apply to all platforms.
    const ELSEWHERE: [&str; 3] = ["guides/host", "#on-hosts", "#in-local-mode"];
    let mut errors = Vec::new();
    for (name, section) in GUIDES.into_iter().flat_map(pages::all_under).flat_map(|page| sections(&page)) {
        let on_kubernetes = !ELSEWHERE.iter().any(|part| name.contains(part));
        let prose = Vec::from_iter(section.prose().into_iter().map(|(_, line)| line.trim())).join(" ");
        let parts = Vec::from_iter(prose.split('`'));
        let mut found = Vec::new();
        for (before, code) in parts.iter().zip(parts.iter().skip(1)).step_by(2) {
            let is_instruction = ["Run ", "run ", "with "].iter().any(|word| before.ends_with(word));
            found.extend(
                code.strip_prefix("quorate ")
                    .map(|arguments| (arguments.to_owned(), is_instruction)),
            );
            let is_namespaced =
                ["demo", " NAME", " MEMBER", " RELEASE"].iter().any(|word| code.contains(word));
            if (code.starts_with("kubectl ") || code.starts_with("helm "))
                && is_namespaced
                && !code.contains(" -n ")
            {
                errors.push(format!("{name}: {code}: add `-n prod`"));
            }
        }
        for block in section.blocks() {
            found.extend(commands(&block).iter().map(|words| (words.join(" "), true)));
        }
        for (arguments, is_instruction) in found {
            if let Err(error) = check(&arguments, is_instruction, on_kubernetes) {
                errors.push(format!("{name}: quorate {arguments}: {error}"));
            }
        }
    }
    assert!(errors.is_empty(), "{}", errors.join("\n"));
    assert!(check("restart --all", false, true).is_err() && check("restart --every", false, false).is_err());
}

/// On OpenShift, the short name `etcd` selects the control plane's own resource.
#[test]
fn no_kubectl_command_uses_the_short_name() {
    for page in all_pages() {
        for (_, command) in page.text.lines().filter_map(|line| line.split_once("kubectl ")) {
            let words = Vec::from_iter(
                command
                    .split([' ', '/'])
                    .take_while(|word| !word.contains('`') && *word != "--"),
            );
            let is_short =
                |pair: &[&str]| pair[1] == "etcd" && !["-c", "--container", "readyz"].contains(&pair[0]);
            assert!(!words.windows(2).any(is_short), "{}: kubectl {command}", page.path.display());
        }
    }
}
