//! Cases for the name, size, version and token of a new cluster.

use super::{
    Case, TOO_OLD,
    ValidationResult::{Accepted, Dropped, Malformed, Refused},
    case,
};

pub fn creating(cases: &mut Vec<Case>) {
    let mut create = |spec: &str, verdict| cases.push(case("demo", None, spec, verdict));

    for size in [3, 5, 7, 9] {
        create(&format!("{{size: {size}}}"), Accepted);
    }
    for size in [4, 6, 8] {
        create(&format!("{{size: {size}}}"), Refused("and tolerates no more failures"));
    }
    for size in ["-3", "0", "1", "2", "-9223372036854775808"] {
        create(
            &format!("{{size: {size}}}"),
            Refused("fewer than 3 members cannot tolerate a failure; use 3, 5, 7 or 9"),
        );
    }
    for size in ["10", "11", "9223372036854775807"] {
        create(&format!("{{size: {size}}}"), Refused("more than 9 members make writes too slow"));
    }

    create("{}", Malformed("spec.size: required field is missing"));
    for size in ["three", "\"3\"", "3.5", "true", "null", "[3]", "{a: 3}"] {
        create(&format!("{{size: {size}}}"), Malformed("spec.size: "));
    }
    create("{size: 3, size: 5}", Dropped("duplicate key size"));
    create("{size: 3, sise: 5}", Malformed("spec.sise is not a field"));
    create("{size: 3, etcd: {walDir: /x}}", Malformed("spec.etcd.walDir is not a field"));
    create("3", Malformed("spec: "));

    for version in ["3.5.11", "3.5.37", "3.6.0", "3.7.5", "3.7.100000"] {
        create(&format!("{{size: 3, version: {version}}}"), Accepted);
    }
    create("{size: 3, version: null}", Accepted);
    for version in ["3.5.0", "3.5.9", "3.5.10"] {
        create(&format!("{{size: 3, version: {version}}}"), Refused(TOO_OLD));
    }
    create("{size: 3, version: 3.5.10}", Refused("/readyz"));
    for version in ["v3.6.18", "\"3.6\"", "\"\"", "three", "3.6.x", "3.6.016"] {
        create(&format!("{{size: 3, version: {version}}}"), Refused("3.6.18, without a leading v"));
    }
    for version in ["3.4.30", "3.8.0", "2.3.8", "3.6.0-rc.1", "3.6.0+mine"] {
        create(&format!("{{size: 3, version: {version}}}"), Refused("3.5, 3.6 and 3.7"));
    }
    create("{size: 3, version: 3.6.1234567890123}", Malformed("a version must be at most 16 characters"));
    create("{size: 3, version: 3.6}", Malformed("use a full version such as 3.6."));

    for window in ["1s", "90s", "10m", "999h"] {
        create(&format!("{{size: 3, tls: {{rotationWindow: {window}}}}}"), Accepted);
    }
    for window in ["\"\"", "0s", "\"120\"", "1000s", "1h30m", "2d", "-1m", "+1m", "1é"] {
        create(
            &format!("{{size: 3, tls: {{rotationWindow: {window}}}}}"),
            Refused("such as 90s, 10m or 24h"),
        );
    }

    for token in ["a", "prod-1", "A.b_c-9"] {
        create(&format!("{{size: 3, bootstrap: {{token: {token}}}}}"), Accepted);
    }
    create(&format!("{{size: 3, bootstrap: {{token: {}}}}}", "t".repeat(64)), Accepted);
    for token in ["\"\"", "a b", "a/b", "\"a\\n\"", "é"] {
        create(
            &format!("{{size: 3, bootstrap: {{token: {token}}}}}"),
            Refused("a token must be 1 to 64 letters, digits"),
        );
    }
    create(
        &format!("{{size: 3, bootstrap: {{token: {}}}}}", "t".repeat(65)),
        Malformed("a token must be 1 to 64 letters"),
    );

    create("{size: 3, bootstrap: {}}", Accepted);
    create("{size: 3, bootstrap: null, etcd: null, storage: null, paused: null}", Accepted);
    create("{size: 3, paused: true}", Accepted);
    create("{size: 3, paused: \"true\"}", Malformed("spec.paused: \"true\" is not true or false"));
}

pub fn names(cases: &mut Vec<Case>) {
    let mut named = |name: &str, verdict| cases.push(case(name, None, "{size: 3}", verdict));
    named("a", Accepted);
    named("my-cluster-2", Accepted);
    named(&"n".repeat(40), Accepted);
    named(&"n".repeat(41), Refused("at most 40"));
    for name in ["1a", "a.b"] {
        named(name, Refused("begin with a letter and end with a letter or digit"));
    }
}
