//! `certificate` and `caBundle` in `spec.tls.peer` and `spec.tls.client`.

use kube::{KubeSchema, core::Rule};
use serde::{Deserialize, Serialize};

use crate::{rules, scalars};

pub(crate) const KEY_TYPES: [&str; 6] =
    ["ECDSA-256", "ECDSA-384", "RSA-2048", "RSA-3072", "RSA-4096", "Ed25519"];
pub(crate) const DURATION_FORMAT: &str = "use 1 to 99999 minutes or hours, such as 90m or 2160h";
pub(crate) const NEEDS_CERT_MANAGER: &str = "certificate is only allowed when mode is CertManager";
pub(crate) const NEEDS_EXTERNAL_MODE: &str = "caBundle is only allowed when mode is Secret or CertManager";
const DURATION: &str = "self.matches('^[1-9][0-9]{0,4}[mh]$')";

pub(crate) fn options_need_cert_manager() -> Rule {
    rules::rule(
        "!has(self.certificate) || (has(self.mode) && self.mode == 'CertManager')",
        NEEDS_CERT_MANAGER,
    )
}

pub(crate) fn bundle_needs_external_mode() -> Rule {
    rules::rule(
        "!has(self.caBundle) || (has(self.mode) && self.mode in ['Secret', 'CertManager'])",
        NEEDS_EXTERNAL_MODE,
    )
}

/// Settings for the Certificates that the operator requests from cert-manager.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CertificateOptions {
    /// Algorithm and size of the private keys: ECDSA-256 (the default), ECDSA-384, RSA-2048, RSA-3072, RSA-4096 or
    /// Ed25519.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&KEY_TYPES))]
    pub key_type: Option<String>,
    /// Lifetime of a certificate, in minutes or hours. cert-manager defaults to 2160h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::rule(DURATION, DURATION_FORMAT))]
    pub duration: Option<String>,
    /// How long before its expiry a certificate is renewed. cert-manager defaults to a third of the lifetime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::rule(DURATION, DURATION_FORMAT))]
    pub renew_before: Option<String>,
    /// Text to append to each common name, such as .etcd.example.com, for an issuer that restricts names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub common_name_suffix: Option<String>,
    /// Leaves out the DNS names localhost, <cluster> and <cluster>.<namespace>. Defaults to false.
    #[serde(default, deserialize_with = "scalars::flag", skip_serializing_if = "std::ops::Not::not")]
    #[schemars(extend("nullable" = true))]
    pub omit_short_names: bool,
}

impl CertificateOptions {
    /// Returns the key's algorithm and its size in bits, which is 0 for Ed25519.
    pub fn key(&self) -> (&str, u16) {
        let name = self.key_type.as_deref().unwrap_or("ECDSA-256");
        match name.split_once('-') {
            Some((algorithm, size)) => (algorithm, size.parse().unwrap_or_default()),
            None => (name, 0),
        }
    }
}

/// Returns whether `text` has the format of `duration` and `renewBefore`.
pub(crate) fn is_duration(text: &str) -> bool {
    let digits = text.strip_suffix(['m', 'h']).unwrap_or_default();
    (1..=5).contains(&digits.len())
        && !digits.starts_with('0')
        && digits.bytes().all(|byte| byte.is_ascii_digit())
}

/// A reference to CA certificates in a Secret.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CaBundle {
    /// Name of a Secret in the cluster's namespace.
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub secret_name: String,
    /// Key of the PEM bundle in the Secret. Defaults to ca.crt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub key: Option<String>,
}
