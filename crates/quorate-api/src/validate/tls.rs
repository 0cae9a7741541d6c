//! Validation of `spec.tls`.

use quorate_plan::Side;

use super::{Problems, rules};
use crate::{ClientTls, Tls, certificates, tls::SideTls};

pub(super) fn check(tls: &Tls, problems: &mut Problems) {
    for side in Side::ALL {
        let fields = Tls::side(Some(tls), side);
        check_mode(side, fields, problems);
        check_certificates(side, fields, problems);
        check_object_names(side, fields, problems);
    }

    if tls.rotation_window.is_some() && Tls::rotation_window(Some(tls)).is_none() {
        problems.add("spec.tls.rotationWindow", rules::WINDOW_FORMAT);
    }
    if let Some(client) = &tls.client {
        check_client(client, problems);
    }
}

fn check_mode(side: Side, fields: SideTls<'_>, problems: &mut Problems) {
    let field = |name: &str| format!("spec.tls.{side}.{name}");
    problems.one_of(field("mode"), fields.mode, &rules::TLS_MODES, "TLS mode");

    if fields.secret_name.is_some() != (fields.mode == Some("Secret")) {
        problems.add(
            field("secretName"),
            "secretName is required when mode is Secret, and not allowed otherwise",
        );
    }
    if fields.client_secret_name.is_some() && fields.mode != Some("Secret") {
        problems.add(field("clientSecretName"), "clientSecretName is only allowed when mode is Secret");
    }
    if fields.issuer.is_some() != (fields.mode == Some("CertManager")) {
        problems.add(
            field("issuerRef"),
            "issuerRef is required when mode is CertManager, and not allowed otherwise",
        );
    }
}

fn check_certificates(side: Side, fields: SideTls<'_>, problems: &mut Problems) {
    let field = |name: &str| format!("spec.tls.{side}.{name}");
    if fields.ca_bundle.is_some() && !matches!(fields.mode, Some("Secret" | "CertManager")) {
        problems.add(field("caBundle"), certificates::NEEDS_EXTERNAL_MODE);
    }

    let Some(options) = fields.certificate else {
        return;
    };
    if fields.mode != Some("CertManager") {
        problems.add(field("certificate"), certificates::NEEDS_CERT_MANAGER);
    }
    problems.one_of(
        field("certificate.keyType"),
        options.key_type.as_deref(),
        &certificates::KEY_TYPES,
        "key type",
    );

    for (name, text) in
        [("certificate.duration", &options.duration), ("certificate.renewBefore", &options.renew_before)]
    {
        if text.as_deref().is_some_and(|text| !certificates::is_duration(text)) {
            problems.add(field(name), certificates::DURATION_FORMAT);
        }
    }
}

fn check_object_names(side: Side, fields: SideTls<'_>, problems: &mut Problems) {
    let names = [
        ("issuerRef.name", fields.issuer.map(|issuer| issuer.name.as_str())),
        ("issuerRef.kind", fields.issuer.and_then(|issuer| issuer.kind.as_deref())),
        ("issuerRef.group", fields.issuer.and_then(|issuer| issuer.group.as_deref())),
        ("secretName", fields.secret_name),
        ("clientSecretName", fields.client_secret_name),
    ];

    for (name, text) in names {
        if text.is_some_and(|text| text.is_empty() || text.chars().count() > rules::NAME_LENGTH) {
            problems.add(
                format!("spec.tls.{side}.{name}"),
                format!("a name must be 1 to {} characters", rules::NAME_LENGTH),
            );
        }
    }
}

fn check_client(client: &ClientTls, problems: &mut Problems) {
    let names = &client.extra_names;
    if names.len() > rules::MAP_SIZE || !names.iter().all(|name| is_name(name)) {
        problems.add("spec.tls.client.extraNames", rules::EXTRA_NAME);
    }

    if client.plaintext && client.mode.as_deref() == Some("Disabled") {
        problems.add(
            "spec.tls.client.plaintext",
            "plaintext adds a listener next to TLS and cannot be set when mode is Disabled; remove plaintext",
        );
    }
}

fn is_name(name: &str) -> bool {
    let host = name.strip_prefix("*.").unwrap_or(name);
    let is_dns_name =
        !host.is_empty() && host.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '.' | '-'));
    let is_ipv6_address =
        name.matches(':').count() >= 2 && name.chars().all(|c| matches!(c, 'a'..='f' | '0'..='9' | ':'));

    name.len() <= rules::NAME_LENGTH && (is_dns_name || is_ipv6_address)
}

/// See [`rules::tls_mode_transition`].
pub(super) fn check_update(old: Option<&Tls>, new: Option<&Tls>, problems: &mut Problems) {
    for side in Side::ALL {
        if Tls::external_source(old, side).is_some() && Tls::side(new, side).mode.is_none() {
            problems.add(format!("spec.tls.{side}.mode"), rules::EXTERNAL_MODE_IS_KEPT);
        }
    }
}
