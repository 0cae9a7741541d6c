//! `quorate man`: generates a man page for the binary and for each command.

use clap::CommandFactory;

use crate::cli::Cli;

/// Renders the man page `quorate`, or the page of a command such as `up` or `member-list`.
///
/// # Errors
/// Returns an error if the command does not exist.
pub(crate) fn page(name: &str) -> Result<String, String> {
    let mut cli = Cli::command().disable_help_subcommand(true);
    // Building gives each subcommand its full name, which its parent's page refers to.
    cli.build();

    let full_name = if name.starts_with("quorate") {
        name.to_owned()
    } else {
        format!("quorate-{name}")
    };
    let command = find(&cli, &full_name).ok_or("unknown command")?;

    let mut page = Vec::new();
    clap_mangen::Man::new(command.clone())
        .render(&mut page)
        .map_err(|error| error.to_string())?;
    // clap_mangen puts `after_help` into a section called EXTRA.
    Ok(String::from_utf8_lossy(&page).replace(".SH EXTRA\nExamples:\n", ".SH EXAMPLES\n"))
}

fn find<'a>(command: &'a clap::Command, name: &str) -> Option<&'a clap::Command> {
    if command.get_display_name().unwrap_or(command.get_name()) == name {
        return Some(command);
    }
    command.get_subcommands().find_map(|subcommand| find(subcommand, name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_page_that_a_page_refers_to_can_be_printed() {
        let mut names = vec!["quorate".to_owned()];
        let mut seen = 0;
        while let Some(name) = names.pop() {
            seen += 1;
            let page = page(&name).unwrap().replace("\\-", "-");
            assert!(page.contains(&format!("\n.TH {name} 1")), "{name}: {page}");
            names.extend(page.lines().filter_map(|line| line.strip_suffix("(1)")).map(str::to_owned));
        }
        assert!(seen > 15, "{seen}");
        assert!(page("up").unwrap().contains("etcd binary"));
        assert!(page("up").unwrap().contains("\n.SH EXAMPLES\n"));
        assert!(page("member-list").is_ok() && page("lead").is_err());
    }
}
