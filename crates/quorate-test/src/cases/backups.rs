//! Cases for `spec.backup` and `spec.bootstrap.from`.

use super::{
    Case,
    ValidationResult::{self, Accepted, Malformed, Refused},
    case,
};

pub fn backups(cases: &mut Vec<Case>) {
    let mut create = |fields: &str, verdict| {
        cases.push(case("demo", None, &format!("{{size: 3, {fields}}}"), verdict));
    };

    stores(&mut create);
    sources(&mut create);
    policies(&mut create);
}

fn stores(create: &mut impl FnMut(&str, ValidationResult)) {
    let no_store = "not a backup store URL";
    for (store, verdict) in [
        ("{url: \"s3://backups\"}", Accepted),
        ("{url: \"gs://backups/a/b\", secretName: keys}", Accepted),
        ("{claimName: backups, path: a/b}", Accepted),
        ("{url: \"file:///mnt/backups\"}", Accepted),
        ("{url: \"file://backups\"}", Refused(no_store)),
        ("{}", Refused("exactly one of url (an object store) and claimName")),
        ("{url: \"az://a\", claimName: b}", Refused("exactly one of url (an object store) and claimName")),
        ("{url: /backups}", Accepted),
        ("{url: \"/my backups/a://b\"}", Accepted),
        ("{url: \"file:///my backups\"}", Accepted),
        ("{url: \"S3://backups\"}", Accepted),
        ("{url: /}", Refused(no_store)),
        ("{url: backups}", Refused(no_store)),
        ("{url: ~/backups}", Refused(no_store)),
        ("{url: \"s3:/backups\"}", Refused(no_store)),
        ("{url: \"s3://\"}", Refused(no_store)),
        ("{url: \"s3:///backups\"}", Refused(no_store)),
        ("{url: \"s3://a b\"}", Refused(no_store)),
        ("{claimName: \"\"}", Malformed("a name must be 1 to")),
        ("{claimName: a, secret: b}", Malformed("secret is not a field")),
    ] {
        create(&format!("bootstrap: {{from: {{store: {store}}}}}"), verdict);
        create(&format!("backup: {{store: {store}, schedule: \"0 3 * * *\"}}"), verdict);
    }
}

fn sources(create: &mut impl FnMut(&str, ValidationResult)) {
    let mut from = |fields: &str, verdict| {
        create(&format!("bootstrap: {{from: {{store: {{claimName: a}}, {fields}}}}}"), verdict);
    };

    from("cluster: prod/demo", Accepted);
    from("cluster: _/demo", Accepted);
    for cluster in ["demo", "prod/", "a/b/c", "a/b c"] {
        from(&format!("cluster: {cluster}"), Refused("use NAMESPACE/NAME"));
    }

    from("at: \"4711\"", Accepted);
    from("at: 2026-12-19T10:00:00Z", Accepted);
    from("at: 2026-12-19T10:00:00.5+01:00", Accepted);
    for at in [
        "latest",
        "@1798270395",
        "2026-12-19 10:00Z",
        "2026-12-19 10:00 UTC",
        "2026-12-19 10:00:00 +0800",
        "2026-12-19T10:00:00+0800",
        "2026-12-19 10:00:00.5 America/Argentina/Buenos_Aires",
    ] {
        from(&format!("at: \"{at}\""), Accepted);
    }
    for at in [
        "",
        "yesterday",
        "2026-12-19",
        "2026-12-19T10:00:00",
        "10:00",
        "2026-12-19 10:00 CST",
        "-1h",
        "1h ago",
    ] {
        from(&format!("at: \"{at}\""), Refused("with a time zone"));
    }

    for timeline in ["cdf818194e3a8c32", "cdf8-2", "cdf8-10", "1234", "12e4"] {
        from(&format!("timeline: \"{timeline}\""), Accepted);
    }
    for timeline in ["", "latest", "CDF8", "0cdf8", "cdf8-", "cdf8-1", "cdf8-02", "+1", "cdf818194e3a8c321"] {
        from(&format!("timeline: \"{timeline}\""), Refused("as `quorate backup list` shows it"));
    }

    from("identity: {secretName: key}", Accepted);
    from("identity: {files: [key.txt, /old/key.txt]}", Accepted);
    for identity in ["{}", "{files: []}", "{secretName: key, files: [key.txt]}"] {
        from(&format!("identity: {identity}"), Refused("exactly one of secretName and files"));
    }
    from("timeline: 1234", Malformed("write it in quotes"));
}

fn policies(create: &mut impl FnMut(&str, ValidationResult)) {
    let mut policy = |fields: &str, verdict| {
        create(&format!("backup: {{store: {{claimName: a}}, {fields}}}"), verdict);
    };

    let key = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p";
    let post_quantum = format!("age1pq1{}tn9x8d", "q".repeat(1946));
    let no_key = Refused("must be an age public key");
    for (fields, verdict) in [
        ("extraBackups: {mode: Never}".to_owned(), Accepted),
        (
            "extraBackups: {afterRevisions: 9, afterBytes: 9, minInterval: 90s, keep: 24h}".to_owned(),
            Accepted,
        ),
        ("extraBackups: {mode: Disabled}".to_owned(), Refused("use Automatic or Never")),
        ("extraBackups: {afterRevisions: 0}".to_owned(), Refused("use a positive number")),
        ("extraBackups: {afterBytes: -1}".to_owned(), Refused("use a positive number")),
        ("extraBackups: {minInterval: 0s}".to_owned(), Refused("use 1 to 999 seconds")),
        ("extraBackups: {keep: 2d}".to_owned(), Refused("use 1 to 999 seconds")),
        ("compression: zstd".to_owned(), Accepted),
        ("compression: none".to_owned(), Accepted),
        ("compression: gzip".to_owned(), Refused("must be zstd or none")),
        (format!("encryption: {{recipients: [{key}], includeCredentials: true}}"), Accepted),
        (format!("encryption: {{recipients: [{post_quantum}]}}"), Accepted),
        (format!("encryption: {{recipients: [{post_quantum}, {key}]}}"), Refused("cannot be combined")),
        ("encryption: {}".to_owned(), Malformed("recipients: required field is missing")),
        ("encryption: {recipients: []}".to_owned(), Refused("at least one age public key")),
        (format!("encryption: {{recipients: [{key}, {key}q]}}"), no_key),
        (format!("encryption: {{recipients: [{}]}}", key.replace('q', "b")), no_key),
        ("encryption: {recipients: [AGE-SECRET-KEY-1]}".to_owned(), no_key),
        ("encryption: {recipients: [ssh-ed25519 AAAA]}".to_owned(), no_key),
        (format!("encryption: {{recipients: [{}]}}", [key; 17].join(", ")), Malformed("at most 16")),
    ] {
        policy(&format!("schedule: \"0 3 * * *\", {fields}"), verdict);
    }
    policy("keep: 14d", Malformed("spec.backup.schedule: required field is missing"));

    for schedule in [
        "* * * * *",
        "0 3 * * *",
        "*/15 0,12 1-7 JAN-jun MON",
        "0  3 L * 5#2",
        "0 3 ? * *",
        "@daily",
        "@annually",
        "CRON_TZ=Europe/Berlin 0 3 * * *",
        "TZ=Etc/GMT+8  @hourly",
    ] {
        policy(&format!("schedule: \"{schedule}\""), Accepted);
    }
    for schedule in [
        "",
        "daily",
        "@reboot",
        "@every 1h",
        "TZ=UTC",
        "TZ= @daily",
        "0 3 * * * UTC",
        "0 3 * *",
        "0 3 * * * *",
        " 0 3 * * *",
        "0 3 * * * ",
        "0\\t3 * * *",
    ] {
        policy(&format!("schedule: \"{schedule}\""), Refused("five fields"));
    }

    for keep in ["1h", "36h", "14d", "2w", "99999d"] {
        policy(&format!("schedule: \"0 3 * * *\", keep: {keep}"), Accepted);
    }
    for keep in ["0d", "014d", "14", "d", "2y", "-1d", "1.5d", "100000d"] {
        policy(
            &format!("schedule: \"0 3 * * *\", keep: \"{keep}\""),
            Refused("a number of hours, days or weeks"),
        );
    }
}
