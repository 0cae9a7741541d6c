//! `quorate version`: prints the version, the commit and the supported etcd versions.

use quorate_plan::version::{DEFAULT_VERSION, Minor};
use serde_json::json;

use crate::cli::{VersionOutput, ui::exit::CommandError};

/// Build information that only the binary crate knows.
#[derive(Debug, Clone, Copy, Default)]
pub struct Build {
    /// The commit that the binary was built from, if the build was given one.
    pub commit: Option<&'static str>,
}

impl Build {
    /// Derives the build information from `source`, which is a commit or the path of the source directory.
    ///
    /// For `cargo install --git`, that path contains the commit: `git/checkouts/NAME/COMMIT`.
    pub fn from_source(source: &'static str) -> Self {
        let commit = match source.split_once("/git/checkouts/") {
            Some((_, checkout)) => checkout.split('/').nth(1),
            None if source.is_empty() || source.contains('/') => None,
            None => Some(source),
        };
        Self { commit }
    }
}

/// Formats the version information, with a trailing newline.
pub(crate) fn text(build: Build, output: VersionOutput) -> Result<String, CommandError> {
    let version = env!("CARGO_PKG_VERSION");
    let commit = build.commit.unwrap_or("unknown");
    let etcd = Minor::ALL.map(|minor| minor.to_string());

    match output {
        VersionOutput::Text => Ok(format!(
            "quorate {version}\ncommit  {commit}\netcd    {} (default {DEFAULT_VERSION})\n",
            etcd.join(", ")
        )),
        VersionOutput::Json => {
            let all = json!({
                "version": version,
                "commit": commit,
                "etcd": { "supported": etcd, "default": DEFAULT_VERSION },
            });
            Ok(serde_json::to_string_pretty(&all)? + "\n")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_commit_is_unknown_unless_the_build_provides_it() {
        for (source, shown) in [
            ("", "unknown"),
            ("/home/me/quorate", "unknown"),
            ("53e7ceb", "53e7ceb"),
            ("/root/.cargo/git/checkouts/quorate-4f1c0b6d2a93e871/53e7ceb", "53e7ceb"),
        ] {
            let build = Build::from_source(source);
            let error = text(build, VersionOutput::Text).unwrap();
            assert!(error.contains(&format!("\ncommit  {shown}\n")), "{error}");
            let error: serde_json::Value =
                serde_json::from_str(&text(build, VersionOutput::Json).unwrap()).unwrap();
            assert_eq!(error["commit"], shown);
        }
    }

    #[test]
    fn every_version_that_can_be_run_is_named() {
        let error = text(Build::default(), VersionOutput::Text).unwrap();
        assert!(error.contains("\netcd    3.5, 3.6, 3.7 (default 3.6.18)\n"), "{error}");
    }
}
