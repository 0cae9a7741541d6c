//! Malicious names, IDs and labels, which must result in a key inside the prefix or in no key.

use proptest::prelude::*;
use quorate_registrator::{
    container::Container,
    layout::{BadKey, Format, Output, Prefix, key::digest},
    rules::Host,
    tracked_containers::{KeyMapping, TrackedContainers},
};
use quorate_test::{
    nested_json::{RAW_VALUE_KEY, raw_value_chain},
    registrator::engine::Run,
    tag,
};

use crate::{address, lifecycle::Fixture};

fn frame(outputs: Vec<Output>) -> KeyMapping {
    let host = Host { name: "host1".into(), ip4: Some("10.9.17.201".into()), ip6: None };
    KeyMapping { host, outputs, ..KeyMapping::default() }
}

fn output(format: Format, prefix: &str) -> Output {
    let leading = !matches!(format, Format::Grpc | Format::Traefik);
    Output { format, prefix: Prefix::new(prefix, leading), host: "host1".into(), ttl: 30 }
}

fn all_outputs() -> Vec<Output> {
    Format::ALL.into_iter().map(|format| output(format, format.name())).collect()
}

fn container(id: &str, labels: &[(&str, &str)]) -> Container {
    let labels = labels.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
    Container { id: id.into(), name: "c".into(), labels, ..address::container(&[("0.0.0.0", "8080")]) }
}

fn keys(labels: &[(&str, &str)]) -> Result<Vec<String>, Vec<String>> {
    let mut known = TrackedContainers::new(frame(vec![output(Format::Plain, "registrator")]));
    known.put(container("e20f9c1a7656", labels), 0);

    let refused = Vec::from_iter(known.take_notices().into_iter().flat_map(|notice| notice.refused));
    if refused.is_empty() {
        Ok(known.desired_keys().entries.keys().map(|key| key.to_string()).collect())
    } else {
        Err(refused)
    }
}

#[test]
fn names_and_ids_are_normalized_like_in_the_v2_api_and_never_leave_the_prefix() {
    let name = |name: &str| keys(&[("SERVICE_NAME", name)]).map(|all| all.join(" "));
    for (specified, key) in [
        ("a//b", "/registrator/a/b/host1:c:80"),
        ("a/../b", "/registrator/b/host1:c:80"),
        (".", "/registrator/host1:c:80"),
        ("a/", "/registrator/a/host1:c:80"),
        ("/a", "/registrator/a/host1:c:80"),
        ("a b", "/registrator/a+b/host1:c:80"),
        ("a\nb", "/registrator/a%0Ab/host1:c:80"),
        ("a\0b", "/registrator/a%00b/host1:c:80"),
        ("_hid", "/registrator/_hid/host1:c:80"),
        ("ä", "/registrator/ä/host1:c:80"),
    ] {
        assert_eq!(name(specified).as_deref(), Ok(key), "{specified:?}");
    }
    let id = |id: &str| keys(&[("SERVICE_ID", id)]).map(|all| all.join(" "));
    assert_eq!(id("host2:web:80").as_deref(), Ok("/registrator/web/host2:web:80"));
    assert_eq!(id("x/y").as_deref(), Ok("/registrator/web/x/y"));
    for refused in [
        name("../x"),
        name("../../x"),
        name(&"n".repeat(10_000)),
        id("../../../x"),
        id("/"),
        id("."),
        id(".."),
    ] {
        let message = refused.unwrap_err().join(" ");
        assert!(message.len() < 300, "{message}");
    }
}

#[test]
fn a_duplicate_key_is_reported_and_the_oldest_container_keeps_it() {
    let mut known = TrackedContainers::new(frame(vec![output(Format::Plain, "registrator")]));
    for (id, start) in [("bbbbbbbbbbbb", "2026-01-01"), ("aaaaaaaaaaaa", "2026-01-02")] {
        let mut one = container(id, &[("SERVICE_ID", "same")]);
        one.state.started_at = start.into();
        known.put(one, 0);
    }
    let desired = known.desired_keys();
    assert_eq!(desired.entries.values().next().unwrap().service.as_ref(), "bbbbbbbbbbbb same");
    assert_eq!(desired.duplicates, ["/registrator/web/same: bbbbbbbbbbbb same and aaaaaaaaaaaa same"]);
    known.remove("bbbbbbbbbbbb");
    assert_eq!(known.desired_keys().entries.values().next().unwrap().service.as_ref(), "aaaaaaaaaaaa same");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_label_with_nested_json_is_only_text() {
    let chain = raw_value_chain();
    let nested = |name, port| Run::new(name, port).label(RAW_VALUE_KEY, &chain).label("team", "a");
    let mut fixture = Fixture::new().await;

    fixture.engine.put(&nested("listed", 8080));
    fixture.start(&[]).await;
    fixture.expect(&["listed"]).await;

    fixture.engine.run(&nested("started", 8081));
    fixture.expect(&["listed", "started"]).await;
}

#[test]
fn digests_are_stable() {
    // Keys and the lease ID are derived from digests. A different digest would orphan the keys that an
    // earlier release wrote.
    assert_eq!(digest(""), 0xf52a_15e9_a9b5_e89b);
    assert_eq!(digest("plain:/registrator/:host1"), digest("plain:/registrator/:host1"));
    assert_ne!(digest("host1:a:80"), digest("host1:a:81"));
}

fn hostile_text() -> impl Strategy<Value = String> {
    prop_oneof![
        "[a-z./:]{0,12}",
        "\\PC{0,20}",
        proptest::collection::vec(any::<char>(), 0..30).prop_map(|all| all.into_iter().collect()),
        Just("../".repeat(50)),
        Just("x".repeat(10_000)),
        Just("host2:web:80".to_owned()),
        Just("{{ . }}".to_owned()),
        Just("\u{0}\n\u{7f}".to_owned()),
    ]
}

fn hostile_key() -> impl Strategy<Value = String> {
    let known = [
        "NAME",
        "ID",
        "TAGS",
        "IGNORE",
        "80_NAME",
        "80_ID",
        "80_TAGS",
        "1-99_NAME",
        "REGION",
        "scheme",
        "weight",
        "",
    ];
    prop_oneof![
        proptest::sample::select(known.to_vec()).prop_map(|key| format!("SERVICE_{key}")),
        hostile_text().prop_map(|key| format!("SERVICE_{key}")),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[tag(seeded)]
    #[test]
    fn no_label_escapes_the_prefix(
        labels in proptest::collection::btree_map(hostile_key(), hostile_text(), 0..6),
        env in proptest::collection::vec((hostile_key(), hostile_text()), 0..4),
        name in hostile_text(),
        image in hostile_text(),
    ) {
        let mut known = TrackedContainers::new(frame(all_outputs()));
        let mut one = container("e20f9c1a7656", &[]);
        one.labels = labels;
        one.env = env.iter().map(|(key, value)| format!("{key}={value}")).collect();
        one.name = name;
        one.image = image;
        known.put(one, 0);
        let desired = known.desired_keys();
        for (key, wanted) in &desired.entries {
            let prefix = Format::ALL.iter().find(|format| {
                key.strip_prefix('/').unwrap_or(key).starts_with(&format!("{}/", format.name()))
            });
            prop_assert!(prefix.is_some(), "{key:?} is outside every prefix");
            prop_assert!(!key.contains("//") && !key.ends_with('/'), "{key:?} is not normalized");
            prop_assert!(key.split('/').all(|part| part != "." && part != ".."), "{key:?} is not normalized");
            prop_assert!(!key.chars().any(char::is_control) && key.len() <= 4096, "{key:?}");
            prop_assert!(wanted.value.len() <= 64 * 1024);
            if prefix == Some(&Format::Skydns) {
                let dns = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '_';
                let labels: Vec<&str> = key.split('/').skip(2).collect();
                prop_assert!(labels.iter().all(|label| label.len() <= 63 && label.chars().all(dns)), "{key:?}");
            }
        }
        // Every port is registered, or is reported as ignored or refused.
        let is_reported = known.take_notices().iter().any(|news| !news.refused.is_empty() || !news.ignored.is_empty());
        prop_assert!(!desired.entries.is_empty() || is_reported);
    }

    #[tag(seeded)]
    #[test]
    fn an_invalid_key_is_reported_in_one_short_line(name in hostile_text(), id in hostile_text()) {
        if let Err(error) = Prefix::new("/registrator", true).key(&name, &id) {
            let message = error.to_string();
            prop_assert!(message.len() < 1200 && !message.contains('\n'), "{message}");
            let fits = matches!(error, BadKey::Outside { .. } | BadKey::KeyTooLong { .. });
            prop_assert!(fits);
        }
    }
}
