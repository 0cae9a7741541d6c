//! Checks, without an API server, that Quorate's own validation and the CEL rules of the CRD agree on a table
//! of cases and on random specs. `tests/kubernetes/rules.rs` applies the same table to a real API server.

use std::{collections::BTreeSet, ops::Range};

use proptest::{prelude::*, sample::select};
use quorate_api::{manifest, validate};
use quorate_plan::options::REFUSED_FLAGS;
use quorate_test::{
    cases::{self, Case, ValidationResult},
    crd::Crd,
    tag,
};
use quorate_util::yaml;
use serde_json::Value;

/// Validation errors. Empty if the spec was accepted.
type Errors = Vec<String>;

#[test]
fn quorates_validation_gives_the_expected_verdicts() {
    check_all_cases(quorate_verdict, |_| true);
}

#[test]
fn the_crd_gives_the_expected_verdicts_and_each_rule_rejects_some_case() {
    let crd = Crd::new();
    let mut reported = BTreeSet::new();
    check_all_cases(
        |case| {
            let errors = crd_verdict(&crd, case);
            reported.extend(errors.iter().cloned());
            errors
        },
        |verdict| matches!(verdict, ValidationResult::Refused(_)),
    );

    let mut messages = BTreeSet::new();
    collect_messages(&crd.schema, &mut messages);
    // An API server identifies objects by name, so the table has no rename. The next test covers it.
    messages.retain(|message| !message.starts_with("metadata.name cannot be changed"));

    let silent: Vec<_> = messages
        .iter()
        .filter(|message| !reported.iter().any(|item| item.contains(message.as_str())))
        .collect();
    assert!(silent.is_empty(), "no case is refused with: {silent:#?}");
}

#[test]
fn a_cluster_cannot_be_renamed() {
    let spec = manifest::read(&sample("one", "{size: 3}")).unwrap().spec;
    let problems = validate::check_update("one", Some(&spec), "two", &spec);
    assert_eq!(problems.len(), 1);
    assert!(
        problems[0]
            .to_string()
            .starts_with("metadata.name: one cannot be renamed to two"),
        "{}",
        problems[0]
    );
    let crd = Crd::new();
    let object = |name| yaml::from_str(&sample(name, "{size: 3}")).unwrap();
    let error = crd.validate(&object("two"), Some(&object("one")));
    assert!(error.iter().any(|message| message.contains("metadata.name cannot be changed")), "{error:?}");
}

#[test]
fn a_volume_size_that_was_not_applied_can_be_reverted() {
    let object = |size: &str, reason: &str| {
        let text = sample("demo", &format!("{{size: 3, storage: {}}}", cases::pvc(size)));
        let mut object: Value = yaml::from_str(&text).unwrap();
        object["status"] = serde_json::json!({ "conditions": [{
            "type": "SpecApplied", "status": "False", "reason": reason, "message": "", "lastTransitionTime": "",
        }]});
        object
    };
    let crd = Crd::new();
    let judge = |reason| crd.validate(&object("1Gi", reason), Some(&object("100Ti", reason)));
    assert!(judge("NotApplied").is_empty(), "{:?}", judge("NotApplied"));
    assert!(judge("Applied").concat().contains("a volume cannot shrink"));
    let mut unobserved = object("1Gi", "");
    unobserved["status"] = crd.schema["properties"]["status"]["default"].clone();
    let error = crd.validate(&unobserved, Some(&object("100Ti", "")));
    assert!(error.concat().contains("a volume cannot shrink"), "{error:?}");
}

#[test]
fn all_problems_are_found_at_once() {
    let text =
        sample("Demo", "{size: 4, version: v3, etcd: {snapshotCount: 0, extraArgs: {name: x, data-dir: z}}}");
    let manifest = manifest::read(&text).unwrap();
    let problems = validate::check(&manifest.name, &manifest.spec).unwrap_err();
    let fields: Vec<_> = problems.iter().map(|problem| problem.field.as_str()).collect();
    let expected = [
        "metadata.name",
        "spec.size",
        "spec.version",
        "spec.etcd.snapshotCount",
        "spec.etcd.extraArgs",
        "spec.etcd.extraArgs",
    ];
    assert_eq!(fields, expected);
}

#[test]
fn an_accepted_spec_converts_to_the_desired_state() {
    let spec = "{size: 5, version: 3.5.37, paused: true, bootstrap: {token: t}, etcd: {quotaBackendBytes: 0, \
                autoCompactionMode: revision, autoCompactionRetention: \"9\", snapshotCount: 7, heartbeatInterval: 50, \
                electionTimeout: 500, maxRequestBytes: 65536, logLevel: warn, initialCorruptionCheck: false, \
                extraArgs: {a: b}, extraEnv: {C: d}}}";
    let manifest = manifest::read(&sample("demo", spec)).unwrap();
    let desired = validate::check(&manifest.name, &manifest.spec).unwrap();
    assert_eq!((desired.size.get(), desired.version.to_string()), (5, "3.5.37".to_owned()));
    assert_eq!((desired.token.as_deref(), desired.paused), (Some("t"), true));
    assert!(desired.problems.is_empty());
    let options = serde_json::json!({
        "quotaBackendBytes": 0, "autoCompaction": {"mode": "revision", "retention": "9"}, "snapshotCount": 7,
        "heartbeatInterval": 50, "electionTimeout": 500, "maxRequestBytes": 65536, "logLevel": "warn",
        "noInitialCheck": true, "extraArgs": {"a": "b"}, "extraEnv": {"C": "d"},
    });
    assert_eq!(serde_json::to_value(desired.options).unwrap(), options);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[tag(seeded)]
    #[test]
    fn both_agree_on_random_changes(before in any_spec(), after in any_spec()) {
        let definition = Crd::shared();
        for (old, new) in [(None, &before), (None, &after), (Some(&before), &after)] {
            let case = Case {
                name: "demo".into(),
                before: old.cloned(),
                after: new.clone(),
                verdict: ValidationResult::Accepted,
            };
            // Skip updates of a spec that could not have been created.
            if let Some(old) = old && !quorate_verdict(&Case { before: None, after: old.clone(), ..sample_case() }).is_empty() {
                continue;
            }
            let (own, server) = (quorate_verdict(&case), crd_verdict(definition, &case));
            prop_assert_eq!(own.is_empty(), server.is_empty(), "{:?} -> {}: {:?} {:?}", old, new, own, server);
        }
    }
}

/// Generates a spec from a mix of valid and invalid parts.
fn any_spec() -> impl Strategy<Value = String> {
    let some = |texts: &[&str]| select(texts.iter().map(ToString::to_string).collect::<Vec<_>>()).boxed();
    let number = |small: Range<i64>, large: Range<i64>| {
        prop_oneof![small, large].prop_map(|number| number.to_string()).boxed()
    };
    let entry = |key: BoxedStrategy<String>| key.prop_map(|key| format!("{{{key:?}: x}}")).boxed();
    let field = |name: &'static str, value: BoxedStrategy<String>| {
        let error = value.prop_map(move |value| format!("{name}: {value}, "));
        prop_oneof![1 => Just(String::new()), 2 => error].boxed()
    };
    let flags: Vec<_> = REFUSED_FLAGS.iter().flat_map(|item| item.flags).copied().collect();
    let retentions = ["'1'", "'10'", "1h", "1m30s", "1.5h", "h", "m", "1s1", "'99999999'"];
    let etcd = vec![
        field("heartbeatInterval", number(-2..60, 0..12_000)),
        field("electionTimeout", number(-2..1_200, 0..60_000)),
        field("autoCompactionMode", some(&["periodic", "revision", "x"])),
        field("autoCompactionRetention", some(&retentions)),
        field("extraArgs", entry(prop_oneof!["[a-z=_ -]{0,4}", some(&flags)].boxed())),
        field("extraEnv", entry(prop_oneof!["[A-Z0-9=_. -]{0,4}", some(&["ETCD_DATA_DIR"])].boxed())),
    ];
    let pvcs = ["1Gi", "2Gi", "1G", "0", "x", "1500M", "1e9"].map(cases::pvc);
    let others = some(&["{emptyDir: {}}", "{}", "{emptyDir: {medium: x}}"]);
    let tls = [
        "{peer: {mode: Managed}}",
        "{client: {mode: Disabled, plaintext: true}}",
        "{client: {mode: Managed, plaintext: true}, peer: {mode: x}}",
    ];
    let sizes = some(&["3", "3", "5", "7", "9", "4", "1", "11", "-5"]);
    let parts = vec![
        field("version", some(&["3.5.37", "3.5.10", "3.6.18", "3.7.5", "v3", "3.8.1"])),
        field("storage", prop_oneof![1 => others, 3 => select(pvcs.to_vec())].boxed()),
        field("bootstrap", some(&["{token: a}", "{token: b}", "{}", "{token: '!'}"])),
        field("tls", some(&tls)),
        field("etcd", etcd.prop_map(|fields| format!("{{{}}}", fields.concat())).boxed()),
        sizes.prop_map(|size| format!("size: {size}")).boxed(),
    ];
    parts.prop_map(|parts| format!("{{{}}}", parts.concat()))
}

/// Validates every case with `judge`, and panics with the results that differ from the table.
fn check_all_cases(
    mut judge: impl FnMut(&Case) -> Errors,
    checks_message: impl Fn(ValidationResult) -> bool,
) {
    let mut wrong = Vec::new();
    for case in cases::all() {
        let error = judge(&case).join("\n");
        let right = match case.verdict {
            ValidationResult::Accepted => error.is_empty(),
            ValidationResult::Refused(words)
            | ValidationResult::Malformed(words)
            | ValidationResult::Dropped(words) => {
                !error.is_empty() && (error.contains(words) || !checks_message(case.verdict))
            }
        };
        if !right {
            wrong.push(format!(
                "{} {:?} -> {}\n  {:?}\n  {error}",
                case.name, case.before, case.after, case.verdict
            ));
        }
    }
    assert!(wrong.is_empty(), "{} wrong verdicts:\n{}", wrong.len(), wrong.join("\n"));
}

fn quorate_verdict(case: &Case) -> Errors {
    let read = |spec: &str| manifest::read(&case.manifest(spec)).map_err(|error| error.to_string());
    let new = match read(&case.after) {
        Ok(new) => new,
        Err(error) => return vec![error],
    };
    let mut problems = validate::check(&new.name, &new.spec).err().unwrap_or_default();
    let old = case.before.as_ref().map(|before| read(before).unwrap().spec);
    if let Some(old) = &old {
        assert_eq!(validate::check(&new.name, old).err(), None, "{old:?}");
    }
    problems.extend(validate::check_update(&new.name, old.as_ref(), &new.name, &new.spec));
    problems.iter().map(ToString::to_string).collect()
}

fn crd_verdict(crd: &Crd, case: &Case) -> Errors {
    let object =
        |spec: &str| yaml::from_str::<Value>(&case.manifest(spec)).map_err(|error| error.to_string());
    match object(&case.after) {
        Ok(new) => crd.validate(&new, case.before.as_ref().map(|spec| object(spec).unwrap()).as_ref()),
        Err(error) => vec![error],
    }
}

fn collect_messages(schema: &Value, messages: &mut BTreeSet<String>) {
    match schema {
        Value::Object(fields) => {
            for rule in fields
                .get("x-kubernetes-validations")
                .and_then(Value::as_array)
                .into_iter()
                .flatten()
            {
                messages.insert(rule["message"].as_str().unwrap().to_owned());
            }
            fields.values().for_each(|field| collect_messages(field, messages));
        }
        Value::Array(items) => items.iter().for_each(|item| collect_messages(item, messages)),
        _ => {}
    }
}

fn sample_case() -> Case {
    Case { name: "demo".into(), before: None, after: String::new(), verdict: ValidationResult::Accepted }
}

fn sample(name: &str, spec: &str) -> String {
    Case { name: name.into(), ..sample_case() }.manifest(spec)
}
