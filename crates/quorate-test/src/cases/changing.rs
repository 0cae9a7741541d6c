//! Cases that update an existing spec.

use super::{
    Case, TOO_OLD,
    ValidationResult::{self, Accepted, Refused},
    case, pvc,
};

pub fn changing(cases: &mut Vec<Case>) {
    let mut change = |before: &str, after: &str, verdict| {
        cases.push(case(
            "demo",
            Some(&format!("{{size: 3, {before}}}")),
            &format!("{{size: 5, {after}}}"),
            verdict,
        ));
    };

    versions(&mut change);
    tokens(&mut change);
    volumes(&mut change);
    tls_modes(&mut change);
    mutable_fields(&mut change);
}

fn versions(change: &mut impl FnMut(&str, &str, ValidationResult)) {
    let version = |version: &str| format!("version: {version}");
    for (from, to) in [
        ("3.5.36", "3.5.37"),
        ("3.5.37", "3.6.18"),
        ("3.6.18", "3.7.5"),
        ("3.6.18", "3.6.15"),
        ("3.7.5", "3.7.5"),
    ] {
        change(&version(from), &version(to), Accepted);
    }

    change(&version("3.5.37"), &version("3.7.5"), Refused("go through 3.6 first"));
    change(&version("3.7.5"), &version("3.5.37"), Refused("go through 3.6 first"));
    for (from, to) in [("3.5.31", "3.6.18"), ("3.5.11", "3.6.18"), ("3.6.18", "3.5.19")] {
        change(&version(from), &version(to), Refused("3.5.32"));
    }
    change(&version("3.5.37"), &version("3.5.10"), Refused(TOO_OLD));
    for (from, to) in [("3.6.10", "3.7.5"), ("3.6.0", "3.7.5"), ("3.7.5", "3.6.9")] {
        change(&version(from), &version(to), Refused("3.6.11"));
    }
    for (from, to) in [("3.5.32", "3.6.0"), ("3.6.11", "3.7.0"), ("3.6.18", "3.5.37"), ("3.7.5", "3.6.100")] {
        change(&version(from), &version(to), Accepted);
    }
}

fn tokens(change: &mut impl FnMut(&str, &str, ValidationResult)) {
    let token = |token: &str| format!("bootstrap: {{token: {token}}}");
    change(&token("a"), &token("a"), Accepted);
    change("bootstrap: {}", "", Accepted);
    change("", "bootstrap: null", Accepted);
    for (before, after) in [
        (token("a"), token("b")),
        (String::new(), token("a")),
        (token("a"), String::new()),
        (token("a"), "bootstrap: {}".into()),
    ] {
        change(&before, &after, Refused("cannot be changed, added or removed after creation"));
    }
}

fn volumes(change: &mut impl FnMut(&str, &str, ValidationResult)) {
    let storage = |storage: &str| format!("storage: {storage}");
    for (from, to) in [("1Gi", "1Gi"), ("1Gi", "2Gi"), ("1Gi", "1073741824"), ("1G", "1Gi"), ("1", "2")] {
        change(&storage(&pvc(from)), &storage(&pvc(to)), Accepted);
    }
    for (from, to) in [("1Gi", "1G"), ("10Gi", "9.9Gi"), ("1073741825", "1Gi"), ("2", "1")] {
        change(&storage(&pvc(from)), &storage(&pvc(to)), Refused("a volume cannot shrink"));
    }

    change(&storage("{emptyDir: {sizeLimit: 2Gi}}"), &storage("{emptyDir: {sizeLimit: 1Gi}}"), Accepted);
    change(
        &storage("{emptyDir: {}}"),
        &storage(&pvc("1Gi")),
        Refused("cannot switch between volumeClaimTemplate and emptyDir after creation"),
    );
    change(
        &storage(&pvc("1Gi")),
        &storage("{emptyDir: {}}"),
        Refused("cannot switch between volumeClaimTemplate and emptyDir after creation"),
    );
    change("", &storage("{emptyDir: {}}"), Refused("cannot switch between volumeClaimTemplate and emptyDir"));
    change(&storage("{emptyDir: {}}"), "", Refused("cannot switch between volumeClaimTemplate and emptyDir"));

    // Without the field, each member has a PVC of 10Gi.
    change("", &storage(&pvc("10Gi")), Accepted);
    change("", &storage(&pvc("1Gi")), Refused("a volume cannot shrink"));
    change(&storage(&pvc("10Gi")), "paused: true, storage: null", Accepted);
    change(&storage(&pvc("20Gi")), "", Refused("a volume cannot shrink"));

    let replacing = |size| storage(&pvc(size).replacen('{', "{resizePolicy: Replace, ", 1));
    change("", &replacing("1Gi"), Accepted);
    change(&storage(&pvc("2Gi")), &replacing("1Gi"), Accepted);
    change("paused: true", "etcd: {snapshotCount: 5}", Accepted);
}

fn tls_modes(change: &mut impl FnMut(&str, &str, ValidationResult)) {
    let secret = "mode: Secret, secretName: mine";
    let issuer = "mode: CertManager, issuerRef: {name: ours}";
    for side in ["peer", "client"] {
        let tls = |fields: &str| format!("tls: {{{side}: {{{fields}}}}}");
        for (from, to) in [
            (tls("mode: Managed"), tls("mode: Disabled")),
            (tls("mode: Disabled"), tls(secret)),
            (tls(issuer), tls("mode: Disabled")),
            (tls(secret), tls("mode: Secret, secretName: other")),
            (tls("mode: Managed"), String::new()),
            (String::new(), tls("mode: Disabled")),
            (tls("mode: Disabled"), String::new()),
            (tls("mode: Managed"), tls(secret)),
            (tls(secret), tls(issuer)),
            (tls(issuer), tls("mode: Managed")),
            (String::new(), tls(secret)),
        ] {
            change(&from, &to, Accepted);
        }
        for (from, to) in [(tls(secret), String::new()), (tls(issuer), "tls: {}".to_owned())] {
            change(&from, &to, Refused("Secret and CertManager cannot be removed"));
        }

        for (mode, fields, verdict) in [
            (issuer, "certificate: {keyType: RSA-3072, duration: 2160h, renewBefore: 90m}", Accepted),
            (issuer, "certificate: {keyType: RSA-1024}", Refused("RSA-4096 or Ed25519")),
            (issuer, "certificate: {duration: 90d}", Refused("minutes or hours")),
            (secret, "certificate: {duration: 1h}", Refused("only allowed when mode is CertManager")),
            (secret, "caBundle: {secretName: roots}", Accepted),
            ("mode: Managed", "caBundle: {secretName: roots}", Refused("mode is Secret or CertManager")),
        ] {
            change("", &tls(&format!("{mode}, {fields}")), verdict);
        }
    }
}

fn mutable_fields(change: &mut impl FnMut(&str, &str, ValidationResult)) {
    for (before, after) in [
        ("bootstrap: {adopt: true}", "bootstrap: {adopt: false}"),
        ("bootstrap: {adopt: true}", ""),
        ("", "bootstrap: {adopt: true}"),
        ("image: a", "image: b"),
        ("image: a, imagePullPolicy: Never", ""),
        ("deletionPolicy: Retain", "deletionPolicy: Delete"),
        ("deletionPolicy: Delete", ""),
        ("podTemplate: {spec: {a: 1}}", "podTemplate: {spec: {a: [x]}}"),
        ("services: {client: {spec: {type: LoadBalancer}}}", "services: null"),
    ] {
        change(before, after, Accepted);
    }
}
