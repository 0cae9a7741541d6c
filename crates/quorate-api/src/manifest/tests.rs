use super::*;

const SMALLEST: &str = "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {name: demo}\n";

fn refused(text: &str) -> String {
    match read(text) {
        Ok(manifest) => panic!("{text:?} was read as {manifest:?}"),
        Err(error) => error.to_string(),
    }
}

#[test]
fn the_examples_parse_as_manifests() {
    let demo = read(include_str!("../../../../examples/demo.yaml")).unwrap();
    assert_eq!((demo.name.as_str(), demo.namespace, demo.spec.size), ("demo", None, 3));
    assert_eq!(demo.spec.version, None);
    let tuned = read(include_str!("../../../../examples/tuned.yaml")).unwrap();
    assert_eq!(tuned.spec.etcd.unwrap().0.extra_args["max-txn-ops"], "512");
}

#[test]
fn json_and_multiple_documents_are_accepted() {
    let json = "{\n\t\"apiVersion\": \"quorate.dev/v1alpha1\", \"kind\": \"EtcdCluster\",\n\t\"metadata\": {\"name\": \
                \"a\", \"namespace\": \"n\"},\n\t\"spec\": {\"size\": 5}\n}\n";
    let manifest = read(json).unwrap();
    assert_eq!((manifest.name.as_str(), manifest.spec.size), ("a", 5));
    assert_eq!(manifest.namespace.as_deref(), Some("n"));
    let text =
        format!("apiVersion: v1\nkind: Namespace\n---\n# ours\n---\n{SMALLEST}spec: {{size: 3}}\n---\n");
    assert_eq!(read(&text).unwrap().name, "demo");
}

#[test]
fn metadata_and_status_may_hold_what_kubernetes_allows() {
    let text = "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata:\n  name: demo\n  labels: {a: b}\n  \
                managedFields: [{manager: x}]\n  generation: 3\nspec: {size: 3}\nstatus: {size: 2, odd: [1]}\n";
    assert_eq!(read(text).unwrap().spec, EtcdClusterSpec::new(3));
}

#[test]
fn absent_and_empty_values_are_defaults() {
    let text = format!(
        "{SMALLEST}spec:\n  size: 3\n  version:\n  paused:\n  storage:\n  bootstrap:\n  etcd:\n    extraArgs:\n    \
         extraEnv:\n    snapshotCount:\n"
    );
    let mut expected = EtcdClusterSpec::new(3);
    expected.etcd = Some(crate::EtcdSpec::default());
    assert_eq!(read(&text).unwrap().spec, expected);
}

#[test]
fn errors_name_the_field_and_its_position() {
    let other = |text: &str| text.to_owned();
    let spec = |spec: &str| format!("{SMALLEST}spec: {spec}\n");
    let table = [
        (other(""), "the manifest is empty"),
        (other("# nothing\n---\n"), "the manifest is empty"),
        (other("hello"), "line 1, column 1: expected an object"),
        (other("- a"), "line 1, column 1: expected an object"),
        (
            other("kind: Pod\napiVersion: v1\n"),
            "Pod of v1 is not an EtcdCluster: expected apiVersion: quorate.dev/v1alpha1 and kind: EtcdCluster",
        ),
        (other("spec: {size: 3}"), "a document without apiVersion and kind is not an EtcdCluster"),
        (
            other("apiVersion: quorate.dev/v1\nkind: EtcdCluster\nspec: {size: 3}"),
            "EtcdCluster of quorate.dev/v1 is not",
        ),
        (
            other("kind: A\napiVersion: v1\n---\nkind: B\napiVersion: v1\n"),
            "none of the 2 documents is an EtcdCluster (v1 A, v1 B)",
        ),
        (
            format!("{SMALLEST}spec: {{size: 3}}\n---\n{SMALLEST}spec: {{size: 3}}\n"),
            "the manifest has 2 EtcdCluster documents",
        ),
        (format!("{SMALLEST}spec: {{size: 3\n"), "line "),
        (SMALLEST.to_owned(), "spec is missing: add at least spec: {size: 3}"),
        (
            other("apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nspec: {size: 3}\n"),
            "metadata.name is missing",
        ),
        (spec("{replicas: 3}"), "spec.replicas is not a field of an EtcdCluster"),
        (spec("{}"), "spec.size: required field is missing; use 3, 5, 7 or 9"),
        (
            spec("{size: three}"),
            "line 4, column 14: spec.size: \"three\" is not an integer; use 3, 5, 7 or 9",
        ),
        (spec("{size: \"3\"}"), "line 4, column 14: spec.size: \"3\" is not an integer; use 3, 5, 7 or 9"),
        (spec("{size: 3.5}"), "spec.size: \"3.5\" is not an integer; use 3, 5, 7 or 9"),
        (spec("{size: }"), "spec.size: an empty value is not an integer; use 3, 5, 7 or 9"),
        (spec("{size: [3]}"), "spec.size"),
        (spec("{size: 3, size: 5}"), "line 4, column 17: spec.size: duplicate key size; remove one of them"),
        (
            spec("{size: 3, version: 3.6}"),
            "spec.version: 3.6 has no patch number: use a full version such as 3.6.",
        ),
        (spec("{size: 3, version: 3.5}"), "use a full version such as 3.5."),
        (
            spec("{size: 3, version: 3}"),
            "spec.version: 3 is not a supported etcd version: use a version like 3.6.",
        ),
        (spec("{size: 3, etcd: {quotaBackendBytes: 8Gi}}"), "write the number of bytes, 8589934592"),
        (spec("{size: 3, etcd: {maxRequestBytes: 1.5MiB}}"), "write the number of bytes, 1572864"),
        (spec("{size: 3, etcd: {electionTimeout: 2s}}"), "write the number of milliseconds, 2000"),
        (spec("{size: 3, paused: maybe}"), "spec.paused: \"maybe\" is not true or false"),
        (
            spec("{size: 3, etcd: {extraArgs: {max-txn-ops: 5}}}"),
            "spec.etcd.extraArgs.max-txn-ops: expected a string: write it in quotes, \"5\"",
        ),
        (spec("{size: 3, etcd: {extraArgs: [a]}}"), "spec.etcd.extraArgs: expected an object"),
        (
            spec("{size: 3, etcd: {heartbeatInterval: 100ms}}"),
            "spec.etcd.heartbeatInterval: \"100ms\" is not an integer",
        ),
        (
            spec("{size: 3, storage: {volumeClaimTemplate: {spec: {}}}}"),
            "spec.storage.volumeClaimTemplate.spec.resources: required field is missing",
        ),
        (
            spec("{size: 3, sise: 3}"),
            "line 4, column 17: spec.sise is not a field of an EtcdCluster: correct or remove it; valid fields are asleep, auth, backup, bootstrap, commonMetadata, deletionPolicy, drainPolicy, etcd, image, imagePullPolicy, maintenance, paused, podTemplate, services, size, storage, tls, version",
        ),
        (spec("{size: 3, etcd: {snapshots: 3}}"), "spec.etcd.snapshots is not a field"),
        (
            format!("{SMALLEST}spec: {{size: 3}}\nsize: 3\n"),
            "line 5, column 1: size is not a field of an EtcdCluster: correct or remove it; valid fields are apiVersion, kind, metadata, spec",
        ),
        (other("a: 1\na: 2\n"), "duplicate key a"),
        (
            spec("{size: 3}") + SMALLEST,
            "line 5, column 1: apiVersion: duplicate key apiVersion; if another document begins here, put a line with ---",
        ),
        (
            spec("\n  backup:\n    schedule: */5 * * * *"),
            "line 6, column 15: a value that begins with * must be in quotes",
        ),
        (spec("\n  backup:\n    schedule: * * * * *"), "a value that begins with * must be in quotes"),
        (spec("\n  backup:\n    schedule: @daily"), "a value that begins with @ must be in quotes"),
        (
            spec("{size: 3, backup: {keep: 14}}"),
            "spec.backup.keep: 14 has no unit: use a number of hours, days or weeks",
        ),
        (
            spec("{size: 3, auth: {mode: true}}"),
            "spec.auth.mode: true is not a valid value: use Enabled or Disabled",
        ),
        (
            spec("{size: 3, maintenance: {defragment: off}}"),
            "off is not a valid value: use Automatic or Never",
        ),
        (spec("{size: 3, bootstrap: {from: {timeline: 12e4}}}"), "as a number: write it in quotes, \"12e4\""),
        (spec("{size: 3, bootstrap: {from: {timeline: 1234}}}"), "as a number: write it in quotes, \"1234\""),
    ];
    let wrong: Vec<_> = table
        .iter()
        .map(|(text, expected)| (text, expected, refused(text)))
        .filter(|(_, expected, message)| !message.contains(*expected))
        .map(|(text, expected, message)| format!("{text}\n  expected {expected}\n  found    {message}"))
        .collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_quorate_document_needs_a_known_kind() {
    let with = |header: &str| format!("{SMALLEST}spec: {{size: 3}}\n---\n{header}\nmetadata: {{name: a}}\n");
    let ours = |kind: &str| with(&format!("apiVersion: {API_VERSION}\n{kind}"));
    for (text, expected) in [
        (ours("Kind: EtcdUser"), "line 7, column 1: kind: found the key Kind, which must be in lowercase"),
        (
            ours("kind: EtcdUsr"),
            "line 7, column 1: kind: unknown kind EtcdUsr; use kind: EtcdCluster, EtcdUser",
        ),
        (ours("kind: User"), "unknown kind User"),
        (ours("kind: Hosts"), "unknown kind Hosts"),
        (ours("kind:"), "kind: required field is missing"),
        (ours("knid: EtcdUser"), "line 6, column 1: kind: required field is missing"),
        (with("ApiVersion: quorate.dev/v1alpha1\nKind: EtcdUser"), "found the key Kind"),
        (with("kind: EtcdUsr"), "unknown kind EtcdUsr"),
    ] {
        assert!(refused(&text).contains(expected), "{text}{}", refused(&text));
    }
    for text in [ours("kind: EtcdBackup"), with("apiVersion: etcd.example.org/v1\nkind: EtcdRestore")] {
        assert!(read(&text).is_ok(), "{text}");
    }
}

#[test]
fn a_user_may_have_any_metadata_and_status_but_no_similar_field() {
    let with = |field: &str| {
        let user = "kind: EtcdUser\nmetadata: {name: app, labels: {a: b}}\nspec: {cluster: c, access: [{prefix: /a, may: ReadWrite}]}";
        users::read_users(&format!("{user}\n{field}\n"), "c")
    };

    assert!(with("status: {ready: true}").unwrap().contains_key("app"));
    for field in ["metadataa", "statuses"] {
        let message = with(&format!("{field}: x")).unwrap_err().to_string();
        assert!(message.contains(&format!("unknown field {field}")), "{message}");
    }
}

#[test]
fn positions_are_relative_to_the_whole_file() {
    let text = format!("kind: A\napiVersion: v1\n---\n{SMALLEST}spec:\n  size: three\n");
    assert!(refused(&text).starts_with("line 8, column 9: spec.size"), "{}", refused(&text));
}

#[test]
fn an_absent_field_has_the_position_of_its_closest_ancestor() {
    let text = format!("{SMALLEST}spec:\n  size: 4\n  etcd: {{snapshotCount: 0}}\n");
    let field_path = |field: &str| position(&text, field).map(|index| (index.line, index.column));
    assert_eq!(field_path("spec.size"), Some((5, 9)));
    assert_eq!(field_path("spec.etcd.snapshotCount"), Some((6, 25)));
    assert_eq!(field_path("spec.etcd.electionTimeout"), Some((6, 9)));
    assert_eq!(field_path("spec.storage"), Some((5, 3)));
    assert_eq!(field_path("metadata.name"), Some((3, 18)));
    assert_eq!(position("", "spec.size"), None);
}

#[test]
fn a_refused_value_is_named_as_it_was_written() {
    for (spec, expected) in [
        ("size: -3", "spec.size: -3 is not a valid cluster size"),
        (
            "size: 3, etcd: {snapshotCount: 0}",
            "spec.etcd.snapshotCount: 0 is not allowed: use at least 1 raft entry",
        ),
        (
            "size: 3, etcd: {logLevel: loud}",
            "spec.etcd.logLevel: \"loud\" is not allowed: use one of debug, info",
        ),
    ] {
        let manifest = read(&format!("{SMALLEST}spec: {{{spec}}}\n")).unwrap();
        let problems = crate::validate::check(&manifest.name, &manifest.spec).unwrap_err();
        assert!(problems[0].to_string().starts_with(expected), "{}", problems[0]);
    }
}

#[test]
fn editing_the_size_changes_nothing_else() {
    let header = "# a cluster\r\napiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster # é\nmetadata: {name: demo, annotations: {size: \"3\"}}\n";
    let table = [
        "spec: {size: 3}\n",
        "spec: {version: 3.6.16, size: 3, paused: false} # size: 3\n",
        "spec:\n  # size: 3\n  size:   3   # three\n  version: 3.6.16\n",
        "spec:\n    size:\n        3\n",
        "\"spec\":\n  \"size\": 3",
        "spec: {size: 3}\n---\nkind: Other\napiVersion: v1\nspec: {size: 3}\n",
        "spec: {size: &n 3}\n",
    ];
    for spec in table {
        let text = format!("{header}{spec}");
        let edited = with_size(&text, 15).unwrap();
        assert_eq!(read(&edited).unwrap().spec.size, 15);
        let shrunk = edited.replacen("15", "3", 1);
        assert_eq!(shrunk, text);
    }
    let json = "{\"kind\":\"EtcdCluster\",\"apiVersion\":\"quorate.dev/v1alpha1\",\"metadata\":{\"name\":\"a\"},\n\t\"spec\":{\"size\":3}}";
    assert_eq!(with_size(json, 5).unwrap(), json.replace(":3}", ":5}"));
}

#[test]
fn a_size_shared_by_an_anchor_is_not_edited() {
    let head = "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\n";
    let table = [
        "metadata: {name: demo, generation: &n 3}\nspec: {size: *n}\n",
        "metadata: {name: demo, x: &m {size: 3}}\nspec: {<<: *m}\n",
        "metadata: {name: demo}\nspec: {size: &n 3, etcd: {snapshotCount: *n}}\n",
    ];
    for rest in table {
        let text = format!("{head}{rest}");
        assert!(read(&text).is_ok(), "{text}");
        let error = with_size(&text, 5).unwrap_err().to_string();
        assert!(error.contains("edit the file manually"), "{error}");
    }
}

#[test]
fn a_large_manifest_is_refused_or_read_in_one_pass() {
    let cluster = format!("{SMALLEST}spec: {{size: 3}}\n");
    assert!(refused(&format!("{cluster}{}", "---\n".repeat(MAX_SIZE / 4))).contains("limit of 16 MiB"));
    // These would hang if the text were parsed or copied for every field or document.
    let fields: String = (0..5_000).map(|number| format!("field{number}: 1\n")).collect();
    assert_eq!(refused(&format!("{cluster}{fields}")).lines().count(), MAX_REPORTED);
    assert!(refused(&format!("{cluster}---\n").repeat(5_000)).contains("5000 EtcdCluster documents"));
}
