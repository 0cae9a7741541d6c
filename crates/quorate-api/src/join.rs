//! `spec.bootstrap.join`: migration of an existing etcd cluster.

use kube::{KubeSchema, core::Rule};
use serde::{Deserialize, Serialize};

use super::rules::{self, rule};

pub(super) const INVALID_ENDPOINTS: &str =
    "must be 1 to 9 client URLs like https://10.9.17.201:2379, with a port and without a user or a path";
pub(super) const SECRET_OR_DIR: &str = "set either secretName or folder";
pub(super) const EXCLUSIVE_BOOTSTRAP: &str =
    "a migration keeps the data of the source cluster; remove adopt and from, or remove join";
const URL: &str = r"^https?://([A-Za-z0-9._-]+|\\[[0-9A-Fa-f:.]+\\]):[0-9]{1,5}$";
const URL_LENGTH: usize = 280;

/// The existing etcd cluster to migrate.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinSpec {
    /// Client URLs of the source members, such as https://10.9.17.201:2379. Must have 1 to 9 entries. One URL
    /// is enough if the other members are reachable at their advertised client URLs.
    #[schemars(length(max = 9), inner(length(max = URL_LENGTH)))]
    #[x_kube(validation = rule(
        format!("self.size() > 0 && self.all(url, url.matches('{URL}'))"),
        INVALID_ENDPOINTS
    ))]
    pub endpoints: Vec<String>,
    /// TLS files of the source cluster. Required if it uses TLS. Provide the CA certificate and key as ca.crt
    /// and ca.key. Add peer-ca.crt and peer-ca.key if peers use a different CA. If users authenticate with
    /// certificates, add tls.crt and tls.key of a user with the root role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<JoinSecret>,
    /// Admin credentials of the source cluster, if it uses password authentication. Provide password (or
    /// etcd-root-password), and username unless the user is root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<JoinSecret>,
}

/// The location of the source cluster's TLS files or credentials. They are read only when the migration
/// begins.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = rule("has(self.secretName) != has(self.folder)", SECRET_OR_DIR))]
#[serde(rename_all = "camelCase")]
pub struct JoinSecret {
    /// Name of a Secret in the same namespace, with one key per file. Kubernetes only. Exactly one of
    /// secretName and folder must be set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub secret_name: Option<String>,
    /// Directory that contains the files, on the machine that runs `quorate up`. Not supported on Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
}

pub(super) fn exclusive_bootstrap() -> Rule {
    rule("!has(self.join) || !has(self.from) && !(has(self.adopt) && self.adopt)", EXCLUSIVE_BOOTSTRAP)
}

/// Returns whether `text` is an HTTP or HTTPS URL with a host and a port, and without credentials or a path.
pub fn is_client_url(text: &str) -> bool {
    if text.len() > URL_LENGTH {
        return false;
    }

    let rest = text.strip_prefix("https://").or(text.strip_prefix("http://"));
    let Some((host, port)) = rest.and_then(|rest| rest.rsplit_once(':')) else {
        return false;
    };

    let consists_of = |text: &str, allowed: fn(char) -> bool| !text.is_empty() && text.chars().all(allowed);
    let is_valid_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => consists_of(address, |c| c.is_ascii_hexdigit() || ":.".contains(c)),
        None => consists_of(host, |c| c.is_ascii_alphanumeric() || "._-".contains(c)),
    };
    let is_valid_port = port.len() <= 5 && consists_of(port, |c| c.is_ascii_digit());

    is_valid_host && is_valid_port
}
