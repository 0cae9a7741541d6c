//! The rules of `spec.tls`.

use quorate_plan::Side;

use super::{Problems, rules};
use crate::Tls;

pub(super) fn check(tls: &Tls, problems: &mut Problems) {
    for side in Side::ALL {
        let fields = Tls::side(Some(tls), side);
        let field = |name: &str| format!("spec.tls.{side}.{name}");
        problems.one_of(field("mode"), fields.mode, &rules::TLS_MODES, "who the certificates are from");
        if fields.secret_name.is_some() != (fields.mode == Some("Secret")) {
            problems.add(
                field("secretName"),
                "it names the Secret with ca.crt, tls.crt and tls.key: the mode Secret needs it, and no other mode has a use \
                 for it",
            );
        }
        if fields.client_secret_name.is_some() && fields.mode != Some("Secret") {
            problems.add(field("clientSecretName"), "it belongs to the mode Secret; remove it");
        }
        if fields.issuer.is_some() != (fields.mode == Some("CertManager")) {
            problems.add(
                field("issuerRef"),
                "it names the issuer of cert-manager: the mode CertManager needs it, and no other mode has a use for it",
            );
        }
        let issuer = fields.issuer.map(|issuer| {
            [
                ("issuerRef.name", Some(&issuer.name)),
                ("issuerRef.kind", issuer.kind.as_ref()),
                ("issuerRef.group", issuer.group.as_ref()),
            ]
        });
        let names = issuer.into_iter().flatten().map(|(name, text)| (name, text.map(String::as_str)));
        for (name, text) in
            names.chain([("secretName", fields.secret_name), ("clientSecretName", fields.client_secret_name)])
        {
            if text.is_some_and(|text| text.is_empty() || text.chars().count() > rules::NAME_LENGTH) {
                problems.add(
                    field(name),
                    format!("a name has 1 to {} characters; write that of an object", rules::NAME_LENGTH),
                );
            }
        }
    }
    if let Some(names) = tls.client.as_ref().map(|client| &client.extra_names)
        && (names.len() > rules::MAP_SIZE || !names.iter().all(|name| is_name(name)))
    {
        problems.add("spec.tls.client.extraNames", rules::EXTRA_NAME);
    }
    if let Some(client) = tls.client.as_ref().filter(|client| client.mode.as_deref() == Some("Disabled"))
        && client.plaintext
    {
        problems.add(
            "spec.tls.client.plaintext",
            "plaintext asks for plain text beside TLS, and there is none with the mode Disabled; remove it",
        );
    }
}

fn is_name(name: &str) -> bool {
    let host = name.strip_prefix("*.").unwrap_or(name);
    let host = !host.is_empty() && host.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '.' | '-'));
    let address =
        name.matches(':').count() >= 2 && name.chars().all(|c| matches!(c, 'a'..='f' | '0'..='9' | ':'));
    name.len() <= rules::NAME_LENGTH && (host || address)
}

/// Members that trust one authority and members that trust another one do not talk to each other.
pub(super) fn check_update(old: Option<&Tls>, new: Option<&Tls>, problems: &mut Problems) {
    for side in Side::ALL {
        let [from, to] = [old, new].map(|tls| Tls::side(tls, side).mode.unwrap_or("Managed"));
        if from != to && from != "Disabled" && to != "Disabled" {
            problems.add(
                format!("spec.tls.{side}.mode"),
                format!(
                    "the certificates cannot go from {from} to {to} at once, since members that trust different \
                     authorities do not talk to each other; set it to Disabled, wait until the members have that, and then \
                     to {to}"
                ),
            );
        }
    }
}
