//! The flags that say how the Pods of the clusters pull their images.

use clap::Args;
use quorate_kubernetes::render::ImagePull;

/// The maximum length of a Secret's name.
const NAME_LENGTH: usize = 253;

/// The registry mirror and the pull Secrets.
#[derive(Debug, Args)]
pub(super) struct ImageArgs {
    /// A mirror of the repository quay.io/coreos/etcd, such as registry.example.com/coreos/etcd. Applies to new
    /// Pods, and restarts no member.
    #[arg(long, value_name = "REPOSITORY", value_parser = repository)]
    etcd_repository: Option<String>,
    /// An image pull Secret for member and backup Pods, which must exist in each cluster's namespace. Can be
    /// repeated. Applies to new Pods, and restarts no member.
    #[arg(long = "image-pull-secret", value_delimiter = ',', value_name = "NAME", value_parser = secret)]
    image_pull_secrets: Vec<String>,
}

impl ImageArgs {
    pub(super) fn settings(&self) -> ImagePull {
        let mut secrets = self.image_pull_secrets.clone();
        secrets.sort_unstable();
        secrets.dedup();
        ImagePull::new(self.etcd_repository.clone(), secrets)
    }
}

/// Returns whether `text` has only lowercase letters and digits, with any of `separators` between them.
fn is_word(text: &str, separators: &str) -> bool {
    let is_alphanumeric = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit();
    text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text
            .chars()
            .all(|character| is_alphanumeric(character) || separators.contains(character))
}

fn is_registry(registry: &str) -> bool {
    let (host, port) = registry.split_once(':').unwrap_or((registry, "443"));
    is_word(&host.to_ascii_lowercase(), ".-_") && port.parse::<u16>().is_ok()
}

fn is_repository_path(path: &str) -> bool {
    path.split('/').all(|part| is_word(part, ".-_"))
}

fn repository(text: &str) -> Result<String, &'static str> {
    let is_valid = match text.split_once('/') {
        Some((registry, path)) => is_registry(registry) && is_repository_path(path),
        None => is_repository_path(text),
    };
    if !is_valid {
        return Err("expected an image repository without a scheme, tag or digest, such as \
                    registry.example.com/coreos/etcd");
    }
    Ok(text.to_owned())
}

fn secret(text: &str) -> Result<String, &'static str> {
    let is_valid = text.len() <= NAME_LENGTH && text.split('.').all(|part| is_word(part, "-"));
    if !is_valid {
        return Err(
            "expected the name of a Secret, without a namespace: lowercase letters, digits, dashes and dots",
        );
    }
    Ok(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_is_a_repository_without_a_tag() {
        for valid in ["etcd", "a/etcd", "Registry.example.com:5000/quay.io/core_os/etcd", "10.0.0.1:80/etcd"]
        {
            assert_eq!(repository(valid).as_deref(), Ok(valid));
        }
        for invalid in [
            "",
            "a/",
            "/a",
            "a//b",
            "a/Etcd",
            "a/etcd:v3",
            "a:5000",
            "a/b@sha256:0",
            "https://a/b",
            "a:b/c",
            "a/b c",
        ] {
            assert!(repository(invalid).is_err(), "{invalid:?}");
        }
    }

    #[test]
    fn a_pull_secret_is_a_name_without_a_namespace() {
        assert_eq!(secret("registry-1.example").as_deref(), Ok("registry-1.example"));
        for invalid in ["", "prod/registry", "Registry", "a..b", "a-", &"a".repeat(NAME_LENGTH + 1)] {
            assert!(secret(invalid).is_err(), "{invalid:?}");
        }
    }
}
