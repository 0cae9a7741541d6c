//! Cases for `spec.backup` and `spec.bootstrap.from`.

use super::{
    Case,
    Verdict::{Accepted, Malformed, Refused},
    case,
};

pub fn backups(cases: &mut Vec<Case>) {
    let mut create = |fields: &str, verdict| {
        cases.push(case("demo", None, &format!("{{size: 3, {fields}}}"), verdict));
    };
    let no_store = "not a backup store URL";
    for (store, verdict) in [
        ("{url: \"s3://backups\"}", Accepted),
        ("{url: \"gs://backups/a/b\", secretName: keys}", Accepted),
        ("{claimName: backups, path: a/b}", Accepted),
        ("{url: \"file:///mnt/backups\"}", Accepted),
        ("{url: \"file://backups\"}", Refused(no_store)),
        ("{}", Refused("exactly one of url (an object store) and claimName")),
        ("{url: \"az://a\", claimName: b}", Refused("exactly one of url (an object store) and claimName")),
        ("{url: /backups}", Refused(no_store)),
        ("{url: \"s3://\"}", Refused(no_store)),
        ("{url: \"s3:///backups\"}", Refused(no_store)),
        ("{url: \"s3://a b\"}", Refused(no_store)),
        ("{claimName: \"\"}", Malformed("a name must be 1 to")),
        ("{claimName: a, secret: b}", Malformed("secret is not a field")),
    ] {
        create(&format!("bootstrap: {{from: {{store: {store}}}}}"), verdict);
        create(&format!("backup: {{store: {store}, schedule: \"0 3 * * *\"}}"), verdict);
    }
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
    for at in ["yesterday", "2026-12-19", "2026-12-19T10:00:00"] {
        from(&format!("at: \"{at}\""), Refused("with a time zone"));
    }
    let mut policy = |fields: &str, verdict| {
        create(&format!("backup: {{store: {{claimName: a}}, {fields}}}"), verdict);
    };
    policy("keep: 14d", Malformed("spec.backup.schedule: required field is missing"));
    for schedule in ["* * * * *", "0 3 * * *", "*/15 0,12 1-7 JAN-jun MON", "0  3 L * 5#2"] {
        policy(&format!("schedule: \"{schedule}\""), Accepted);
    }
    for schedule in
        ["", "daily", "@daily", "0 3 * *", "0 3 * * * *", " 0 3 * * *", "0 3 * * * ", "0\\t3 * * *"]
    {
        policy(&format!("schedule: \"{schedule}\""), Refused("five fields"));
    }
    for keep in ["1h", "36h", "14d", "99999d"] {
        policy(&format!("schedule: \"0 3 * * *\", keep: {keep}"), Accepted);
    }
    for keep in ["0d", "014d", "14", "d", "2w", "-1d", "1.5d", "100000d"] {
        policy(&format!("schedule: \"0 3 * * *\", keep: \"{keep}\""), Refused("a number of hours or days"));
    }
}
