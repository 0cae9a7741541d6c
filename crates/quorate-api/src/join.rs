//! `spec.bootstrap.join`: an etcd that others run.

use kube::{KubeSchema, core::Rule};
use serde::{Deserialize, Serialize};

use super::rules::{self, rule};

pub(super) const ENDPOINTS: &str =
    "write 1 to 9 client URLs like https://10.9.17.201:2379, with a port and without a user or a path";
pub(super) const ONE_PLACE: &str = "write either secretName or folder";
pub(super) const ONE_WAY: &str = "a cluster that joins another has the data of that; remove adopt and from";
const URL: &str = r"^https?://([A-Za-z0-9._-]+|\\[[0-9A-Fa-f:.]+\\]):[0-9]{1,5}$";
const URL_LENGTH: usize = 280;

/// An etcd that others run.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinSpec {
    /// Client URLs of its members. One is enough where the others are reached at what they advertise.
    #[schemars(length(max = 9), inner(length(max = URL_LENGTH)))]
    #[x_kube(validation = rule(format!("self.size() > 0 && self.all(url, url.matches('{URL}'))"), ENDPOINTS))]
    pub endpoints: Vec<String>,
    /// Under TLS: ca.crt and ca.key, its authority; peer-ca.crt and peer-ca.key where peers have another; tls.crt and tls.key where
    /// a certificate is the user with the role root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<JoinSecret>,
    /// While its authentication is on: password (or etcd-root-password), and username unless that is root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<JoinSecret>,
}

/// Where entries are. They are read when the join begins, and never again.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = rule("has(self.secretName) != has(self.folder)", ONE_PLACE))]
#[serde(rename_all = "camelCase")]
pub struct JoinSecret {
    /// On Kubernetes: a Secret of this namespace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::NAME_LENGTH))]
    #[x_kube(validation = rules::object_name())]
    pub secret_name: Option<String>,
    /// With `quorate up`: a folder where that runs, with a file for each.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folder: Option<String>,
}

pub(super) fn one_way() -> Rule {
    rule("!has(self.join) || !has(self.from) && !(has(self.adopt) && self.adopt)", ONE_WAY)
}

/// Whether a text is a client URL, and holds no password.
pub fn is_client_url(text: &str) -> bool {
    let rest =
        text.strip_prefix("https://").or(text.strip_prefix("http://")).filter(|_| text.len() <= URL_LENGTH);
    let Some((host, port)) = rest.and_then(|rest| rest.rsplit_once(':')) else { return false };
    let made_of = |text: &str, allowed: fn(char) -> bool| !text.is_empty() && text.chars().all(allowed);
    let named = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => made_of(address, |c| c.is_ascii_hexdigit() || ":.".contains(c)),
        None => made_of(host, |c| c.is_ascii_alphanumeric() || "._-".contains(c)),
    };
    named && port.len() <= 5 && made_of(port, |c| c.is_ascii_digit())
}
