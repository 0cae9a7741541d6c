//! The attribute with which a test says where it runs. `docs/development/testing.md` explains each tag.
//!
//! cargo-nextest selects tests only by name, so the attribute appends its tags to the name of the function:
//! `#[tag(gate, root)]` turns `a_full_disk` into `a_full_disk__gate__root`, which the filter `test(__root)` matches.

use proc_macro::{Ident, TokenStream, TokenTree};

/// A test without one of these runs at every level.
const LEVELS: [&str; 2] = ["gate", "soak"];

/// No tag may begin with another one, because a filter matches a part of the name.
const OTHER_TAGS: &[&str] = &[
    // The suites, in scripts/lib/suites.bash
    "no_operator",
    "nodes",
    "oldest",
    "vm",
    // The needs, in scripts/lib/capabilities.bash
    "arm64_build",
    "audit_log",
    "cert_manager",
    "clients",
    "container_engine",
    "default_route",
    "docker",
    "flux",
    "former_etcd",
    "go_tools",
    "kubectl",
    "last_release",
    "newer_docker",
    "object_store",
    "ordinary_user",
    "packages",
    "programs",
    "root",
    "systemd_hosts",
    "test_cluster",
    "vulnerable_etcd",
    // Scheduling, in .config/nextest.toml
    "alone",
    "heavy",
    "slow",
    "uninstalls",
    "write_load",
    // Exploration, in scripts/soak
    "seeded",
];

/// Tags a test. It stands above `#[test]` or `#[tokio::test]`.
#[proc_macro_attribute]
pub fn tag(tags: TokenStream, test: TokenStream) -> TokenStream {
    match suffix(tags) {
        Ok(suffix) => append_to_name(test, &suffix),
        Err(message) => parse(&format!("compile_error!({message:?});")),
    }
}

fn suffix(tags: TokenStream) -> Result<String, String> {
    let tags: Vec<String> = tags
        .into_iter()
        .map(|token| token.to_string())
        .filter(|token| token != ",")
        .collect();
    let is_level = |tag: &str| LEVELS.contains(&tag);

    if let Some(unknown) = tags.iter().find(|tag| !is_level(tag) && !OTHER_TAGS.contains(&tag.as_str())) {
        return Err(format!("unknown tag `{unknown}`; docs/development/testing.md lists the tags"));
    }
    if tags.iter().skip(1).any(|tag| is_level(tag)) {
        return Err("a test has at most one level, which is its first tag".into());
    }

    Ok(tags.iter().map(|tag| format!("__{tag}")).collect())
}

fn append_to_name(function: TokenStream, suffix: &str) -> TokenStream {
    let mut tokens: Vec<TokenTree> = function.into_iter().collect();
    let keyword = tokens.iter().position(|token| token.to_string() == "fn");
    let Some(name) = keyword.and_then(|index| tokens.get_mut(index + 1)) else {
        return parse(r#"compile_error!("only a test function can have tags");"#);
    };
    *name = Ident::new(&format!("{name}{suffix}"), name.span()).into();

    let mut renamed = parse(r#"#[allow(non_snake_case, reason = "two underscores precede each tag")]"#);
    renamed.extend(tokens);
    renamed
}

fn parse(source: &str) -> TokenStream {
    source.parse().unwrap_or_default()
}
