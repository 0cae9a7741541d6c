//! Cases for the etcd options in `spec.etcd`.

use quorate_plan::{
    options::{AllowedValues, EtcdOption, OPTIONS, REFUSED_FLAGS, typed_flags},
    version::Minor,
};

use super::{
    Case,
    ValidationResult::{self, Accepted, Dropped, Malformed, Refused},
    case,
};

pub fn options(cases: &mut Vec<Case>) {
    options_by_row(cases);

    let mut etcd = |fields: &str, verdict| {
        cases.push(case("demo", None, &format!("{{size: 3, etcd: {{{fields}}}}}"), verdict));
    };

    etcd("", Accepted);
    // A quota mistakenly given in gigabytes would block all writes.
    etcd("quotaBackendBytes: 8", Refused("0 for etcd's default or -1 for no limit"));

    let compaction = |mode: &str, retention: &str| {
        format!("autoCompactionMode: {mode}, autoCompactionRetention: {retention}")
    };
    for retention in ["\"1\"", "\"0\"", "1h", "5m30s", "24h", "999999h", "90s"] {
        etcd(&compaction("periodic", retention), Accepted);
    }
    for retention in ["1d", "1.5h", "-1h", "h", "\"\"", "1h5", "1000000h", "100ms", "\"1h\\n\""] {
        etcd(
            &compaction("periodic", retention),
            Refused("must be a duration of whole hours, minutes and seconds"),
        );
    }
    etcd(&compaction("revision", "\"1000\""), Accepted);
    for retention in ["1h", "\"\"", "\"-5\"", "many"] {
        etcd(&compaction("revision", retention), Refused("must be a number of revisions such as 1000"));
    }
    etcd(&compaction("periodic", "1"), Malformed("write it in quotes, \"1\""));
    etcd(&compaction("revision", "\"10000000000000000\""), Malformed("must be a number of revisions"));
    etcd(&compaction("sometimes", "1h"), Refused("use periodic or revision"));
    etcd("autoCompactionMode: periodic", Refused("must be set together"));
    etcd("autoCompactionRetention: 1h", Refused("must be set together"));
    etcd("autoCompactionMode: null, autoCompactionRetention: 1h", Refused("must be set together"));

    etcd("logLevel: dpanic", Refused("use one of debug, info, warn, error, panic, fatal"));

    for times in ["heartbeatInterval: 200", "electionTimeout: 500", "electionTimeout: 50000"] {
        etcd(times, Accepted);
    }
    etcd("heartbeatInterval: 10, electionTimeout: 100", Accepted);
    for times in [
        "heartbeatInterval: 1",
        "heartbeatInterval: 1, electionTimeout: 5",
        "heartbeatInterval: 10, electionTimeout: 50",
    ] {
        etcd(times, Refused("the unit is milliseconds, not seconds"));
    }
    etcd("heartbeatInterval: 10000, electionTimeout: 50000", Accepted);
    etcd("heartbeatInterval: 101, electionTimeout: 505", Accepted);
    for times in [
        "heartbeatInterval: 201",
        "electionTimeout: 499",
        "heartbeatInterval: 101, electionTimeout: 504",
        "heartbeatInterval: 9223372036854775807",
        "heartbeatInterval: 10001, electionTimeout: 50000",
    ] {
        etcd(times, Refused("at least five times heartbeatInterval"));
    }

    etcd("extraArgs: {max-txn-ops: \"512\", v2-deprecation: \"\"}", Accepted);
    etcd("extraArgs: {}, extraEnv: {}", Accepted);
    etcd("extraArgs: null, extraEnv: null", Accepted);
    for refused in REFUSED_FLAGS {
        for flag in refused.flags {
            etcd(&format!("extraArgs: {{{flag}: x}}"), Refused(refused.reason));
        }
    }
    for (flag, field) in typed_flags() {
        etcd(&format!("extraArgs: {{{flag}: x}}"), Refused(field));
    }

    etcd("extraArgs: {feature-gates: CompactHashCheck=true}", Accepted);
    for gates in ["InitialCorruptCheck=false", "\"CompactHashCheck=true, InitialCorruptCheck=true\""] {
        etcd(
            &format!("extraArgs: {{feature-gates: {gates}}}"),
            Refused("has a dedicated field: use spec.etcd.initialCorruptionCheck"),
        );
    }

    for flag in ["--max-txn-ops", "-x", "\"\"", "a=b", "\"a b\"", "Name", "a_b", "é"] {
        etcd(&format!("extraArgs: {{{flag}: x}}"), Refused("such as max-txn-ops"));
    }
    etcd(
        "extraArgs: {max-txn-ops: 512}",
        Malformed("extraArgs.max-txn-ops: expected a string: write it in quotes"),
    );
    for truth in ["true", "yes", "off"] {
        etcd(
            &format!("extraEnv: {{A: {truth}}}"),
            Malformed("extraEnv.A: expected a string: write it in quotes"),
        );
    }
    etcd(
        "extraArgs: {max-txn-ops: null}",
        Dropped("extraArgs.max-txn-ops: expected a string, but the value is empty"),
    );
    etcd("extraArgs: [max-txn-ops]", Malformed("spec.etcd.extraArgs: expected an object"));

    let many = |count: usize| (0..count).map(|n| format!("f{n}: x")).collect::<Vec<_>>().join(", ");
    etcd(&format!("extraArgs: {{{}}}", many(64)), Accepted);
    etcd(&format!("extraArgs: {{{}}}", many(65)), Malformed("65 entries are too many"));
    etcd(&format!("extraArgs: {{a: {}}}", "x".repeat(4097)), Malformed("use at most 4096 characters"));

    etcd("extraEnv: {GOGC: \"50\", _a.b-c: x}", Accepted);
    etcd("extraEnv: {ETCD_NAME: x}", Refused("shadow"));
    for name in ["1A", "A B", "\"\"", "A=B"] {
        etcd(&format!("extraEnv: {{{name}: x}}"), Refused("is not a valid environment variable name"));
    }
}

/// Adds cases for each option at the limits of its range and just beyond them.
fn options_by_row(cases: &mut Vec<Case>) {
    let mut create = |version: &str, fields: &str, verdict| {
        let spec = format!("{{size: 3, version: {version}, etcd: {{{fields}}}}}");
        cases.push(case("demo", None, &spec, verdict));
    };

    for option in OPTIONS {
        let values = boundary_values(option);
        let field = option.field;

        let sample = values.iter().find(|(value, verdict)| *verdict == Accepted && value != "null");
        if let Some((sample, _)) = sample {
            if option.flag_of(Minor::V3_5).is_none() {
                create("3.5.37", &format!("{field}: {sample}"), Refused("needs etcd 3."));
            }
            for name in option.extra_names().into_iter().flatten() {
                let extra = format!("extraArgs: {{{name}: {sample:?}}}");
                create(NEWEST, &extra, Accepted);
                create(NEWEST, &format!("{field}: {sample}, {extra}"), Refused("also set by its flag"));
            }
        }

        for (value, verdict) in values {
            create(NEWEST, &format!("{field}: {value}"), verdict);
        }
    }
}

fn boundary_values(option: &EtcdOption) -> Vec<(String, ValidationResult)> {
    let hint = option.hint;
    // A value in range can still conflict with the default of a related option.
    let is_independent =
        !["heartbeatInterval", "electionTimeout", "autoCompactionMode"].contains(&option.field);

    let mut values = vec![("null".to_owned(), Accepted), ("[1]".to_owned(), Malformed(option.field))];
    match option.takes {
        AllowedValues::Numbers(from, to, others) => {
            if is_independent {
                let allowed = [from, to].into_iter().chain(others.iter().copied());
                values.extend(allowed.map(|number| (number.to_string(), Accepted)));
            }

            let beyond = [from.checked_sub(1), to.checked_add(1)].into_iter().flatten();
            let refused = beyond.filter(|number| !others.contains(number));
            values.extend(refused.map(|number| (number.to_string(), Refused(hint))));
            values.push(("10Mi".to_owned(), Malformed("\"10Mi\" is not an integer")));
        }
        AllowedValues::Words(words) => {
            if is_independent {
                values.extend(words.iter().map(|word| ((*word).to_owned(), Accepted)));
            }
            values.extend(["\"\"", "something", "INFO"].map(|word| (word.to_owned(), Refused(hint))));
            values.push(("longer-than-any-of-them".to_owned(), Malformed(hint)));
        }
        AllowedValues::Durations(from, to) => {
            values.extend([from, to].map(|duration| (duration.to_owned(), Accepted)));
            let refused = ["0s", "999999h", "\"5\"", "1.5s", "-1s", "1h30m", "\"\"", "soon"];
            values.extend(refused.map(|duration| (duration.to_owned(), Refused(hint))));
        }
        AllowedValues::Text => {}
        AllowedValues::Switch(_) => {
            values.extend(["true", "false"].map(|value| (value.to_owned(), Accepted)));
            values.push(("\"no\"".to_owned(), Malformed("\"no\" is not true or false")));
        }
    }
    values
}

/// An etcd version that supports every option.
const NEWEST: &str = "3.7.5";
