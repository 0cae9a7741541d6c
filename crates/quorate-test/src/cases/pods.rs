//! Cases for storage, TLS, the Pod template and the remaining fields.

use super::{
    Case,
    ValidationResult::{Accepted, Malformed, Refused},
    case, pvc, pvc_with,
};

pub fn storage(cases: &mut Vec<Case>) {
    let mut storage = |storage: &str, verdict| {
        cases.push(case("demo", None, &format!("{{size: 3, storage: {storage}}}"), verdict));
    };

    for size in ["10Gi", "1.5G", "\"1e9\"", "1073741824", "500M"] {
        storage(&pvc(size), Accepted);
    }
    for size in ["\"0\"", "0", "-1Gi", "ten", "10gi", "\"\"", "10GiB", "1.2.3"] {
        storage(&pvc(size), Refused("not a valid size: use a positive quantity such as 10Gi"));
    }
    storage(&pvc("[1]"), Malformed("spec.storage.volumeClaimTemplate.spec.resources.requests.storage"));
    storage(&pvc("1.5"), Malformed("spec.storage.volumeClaimTemplate.spec.resources.requests.storage"));

    storage(
        "{volumeClaimTemplate: {spec: {resources: {requests: {}}}}}",
        Malformed("requests.storage: required field is missing"),
    );
    storage(
        "{volumeClaimTemplate: {spec: {resources: {}}}}",
        Malformed("requests: required field is missing"),
    );
    storage("{volumeClaimTemplate: {spec: {}}}", Malformed("resources: required field is missing"));
    storage("{volumeClaimTemplate: {}}", Malformed("volumeClaimTemplate.spec: required field is missing"));
    storage(
        "{volumeClaimTemplate: {spec: {resources: {limits: {}, requests: {storage: 1Gi}}}}}",
        Malformed("limits is not a field"),
    );

    for fields in [
        "storageClassName: fast, ",
        "storageClassName: \"\", ",
        "storageClassName: a.b-c.d, ",
        "accessModes: [ReadWriteOnce], ",
        "accessModes: [ReadWriteOncePod], ",
        "accessModes: [ReadWriteMany, ReadWriteOnce], ",
        "accessModes: [], ",
        "accessModes: null, ",
    ] {
        storage(&pvc_with(fields, "1Gi"), Accepted);
    }
    for class in ["Fast", "-a", "a-", "a..b", "a b", "."] {
        let fields = format!("storageClassName: {class:?}, ");
        storage(&pvc_with(&fields, "1Gi"), Refused("not a valid StorageClass name"));
    }
    storage(&pvc_with("accessModes: [ReadOnlyMany], ", "1Gi"), Refused("the volume must be writable: use"));
    storage(
        &pvc_with("accessModes: [ReadWriteOnce, ReadWriteOnce, ReadWriteOnce, ReadWriteOnce], ", "1Gi"),
        Malformed("at most 3 access modes"),
    );

    for dir in
        ["{}", "{medium: Memory}", "{medium: \"\"}", "{sizeLimit: 1Gi}", "{medium: Memory, sizeLimit: 5}"]
    {
        storage(&format!("{{emptyDir: {dir}}}"), Accepted);
    }
    storage("{emptyDir: {medium: Disk}}", Refused("use Memory, or omit medium to use the node's disk"));
    storage("{emptyDir: {sizeLimit: \"0\"}}", Refused("not a valid size"));
    storage("{emptyDir: true}", Malformed("spec.storage.emptyDir"));
    for neither in ["{}", "{emptyDir: null}"] {
        storage(neither, Refused("exactly one of volumeClaimTemplate and emptyDir"));
    }

    for policy in ["Expand", "Replace", "null"] {
        storage(&pvc("1Gi").replacen('{', &format!("{{resizePolicy: {policy}, "), 1), Accepted);
        storage(&format!("{{emptyDir: {{}}, resizePolicy: {policy}}}"), Accepted);
    }
    for policy in ["replace", "\"\"", "Recreate"] {
        storage(&format!("{{emptyDir: {{}}, resizePolicy: {policy}}}"), Refused("use Expand or Replace"));
    }
    storage("{emptyDir: {}, resizePolicy: WhicheverIsFaster}", Malformed("use Expand or Replace"));
    storage("{resizePolicy: Replace}", Refused("exactly one of volumeClaimTemplate and emptyDir"));
    let both = pvc("1Gi").replacen('{', "{emptyDir: {}, ", 1);
    storage(&both, Refused("exactly one of volumeClaimTemplate and emptyDir"));
}

pub fn tls(cases: &mut Vec<Case>) {
    let mut create = |fields: &str, verdict| {
        cases.push(case("demo", None, &format!("{{size: 3, tls: {fields}}}"), verdict));
    };

    for side in ["peer", "client"] {
        for mode in ["Managed", "Disabled", "null"] {
            create(&format!("{{{side}: {{mode: {mode}}}}}"), Accepted);
        }
        create(&format!("{{{side}: {{}}}}"), Accepted);
        let modes = "use Managed, Secret, CertManager or Disabled";
        for mode in ["managed", "\"\"", "Self"] {
            create(&format!("{{{side}: {{mode: {mode}}}}}"), Refused(modes));
        }
        create(&format!("{{{side}: {{mode: ManagedByTheOperator}}}}"), Malformed(modes));

        let no_secret = "secretName is required when mode is Secret";
        let no_issuer = "issuerRef is required when mode is CertManager";
        for (fields, verdict) in [
            ("mode: Secret, secretName: mine", Accepted),
            ("mode: Secret", Refused(no_secret)),
            ("secretName: mine", Refused(no_secret)),
            ("mode: Managed, secretName: mine", Refused(no_secret)),
            ("mode: Secret, secretName: \"\"", Refused("a name must be 1 to 253 characters")),
            ("mode: CertManager, issuerRef: {name: ours}", Accepted),
            ("mode: CertManager, issuerRef: {name: ours, kind: ClusterIssuer, group: example.org}", Accepted),
            ("mode: CertManager", Refused(no_issuer)),
            ("issuerRef: {name: ours}", Refused(no_issuer)),
            ("mode: Secret, secretName: mine, issuerRef: {name: ours}", Refused(no_issuer)),
            ("mode: CertManager, issuerRef: {name: \"\"}", Refused("a name must be 1 to 253 characters")),
            ("mode: CertManager, issuerRef: {kind: Issuer}", Malformed("name")),
        ] {
            create(&format!("{{{side}: {{{fields}}}}}"), verdict);
        }
        create(&format!("{{{side}: Managed}}"), Malformed("spec.tls"));
    }

    for accepted in ["mode: Managed, plaintext: true", "plaintext: true", "mode: Disabled, plaintext: false"]
    {
        create(&format!("{{client: {{{accepted}}}}}"), Accepted);
    }
    create("{client: {mode: Disabled, plaintext: null}}", Accepted);
    create("{client: {mode: Disabled, plaintext: true}}", Refused("cannot be set when mode is Disabled"));
    create("{client: {plaintext: \"true\"}}", Malformed("is not true or false"));

    create("{client: {mode: Secret, secretName: a, clientSecretName: b}}", Accepted);
    create("{client: {mode: Managed, clientSecretName: b}}", Refused("only allowed when mode is Secret"));
    create(
        "{peer: {mode: Secret, secretName: a, clientSecretName: b}}",
        Malformed("clientSecretName is not a field"),
    );
    create("{peer: {plaintext: true}}", Malformed("spec.tls.peer.plaintext is not a field"));
}

pub fn pods(cases: &mut Vec<Case>) {
    let mut create = |fields: &str, verdict| {
        cases.push(case("demo", None, &format!("{{size: 3, {fields}}}"), verdict));
    };

    create("asleep: true, auth: {mode: Enabled}, maintenance: {defragment: Never}", Accepted);
    create("asleep: true, storage: {emptyDir: {}}", Refused("all data would be lost"));
    create("auth: {mode: Enabled}, tls: {client: {mode: Disabled}}", Accepted);
    create("auth: {mode: Enabled}, tls: {client: {plaintext: true}}", Accepted);
    create("auth: {mode: Enabled}, tls: {client: {serverOnly: true}}", Accepted);
    for fields in [
        "tls: {client: {serverOnly: true}}",
        "auth: {mode: Disabled}, tls: {client: {serverOnly: true}}",
        "auth: {mode: Enabled}, tls: {client: {mode: Disabled, serverOnly: true}}",
    ] {
        create(fields, Refused("serverOnly requires client TLS and spec.auth.mode: Enabled"));
    }
    create("auth: {mode: enabled}", Refused("use Enabled or Disabled"));
    create("maintenance: {makeSpace: Daily}", Refused("use Automatic or Never"));
    create("tls: {client: {extraNames: ['*.example.org', 10.0.0.1, 'fd00::1']}}", Accepted);
    create("tls: {client: {extraNames: ['example.org:2379']}}", Refused("without a scheme or a port"));

    for image in
        ["etcd", "quay.io/coreos/etcd:v3.6.18", "a.b:5000/c/d@sha256:0123456789abcdef", "[::1]:5000/etcd"]
    {
        create(&format!("image: {image:?}"), Accepted);
    }
    create(&format!("image: {}", "i".repeat(512)), Accepted);
    for image in ["", " ", "etcd ", "e tcd", "etcd\\n", "\\tetcd", "é"] {
        create(
            &format!("image: \"{image}\""),
            Refused("an image reference of at most 512 characters without spaces"),
        );
    }
    create(&format!("image: {}", "i".repeat(513)), Malformed("of at most 512 characters"));
    create("image: [etcd]", Malformed("spec.image"));

    for policy in ["Always", "IfNotPresent", "Never", "null"] {
        create(&format!("imagePullPolicy: {policy}"), Accepted);
    }
    for policy in ["always", "\"\"", "Sometimes"] {
        create(&format!("imagePullPolicy: {policy}"), Refused("use Always, IfNotPresent or Never"));
    }
    create("imagePullPolicy: WheneverItIsNeeded", Malformed("use Always, IfNotPresent or Never"));

    for policy in ["Retain", "Delete", "null"] {
        create(&format!("deletionPolicy: {policy}"), Accepted);
    }
    for policy in ["delete", "\"\"", "Recycle"] {
        create(&format!("deletionPolicy: {policy}"), Refused("use Retain or Delete"));
    }

    for policy in ["Evict", "Replace", "null"] {
        create(&format!("drainPolicy: {policy}"), Accepted);
    }
    create("drainPolicy: Move", Refused("use Evict or Replace"));

    create("bootstrap: {adopt: true}", Accepted);
    create(
        "bootstrap: {join: {endpoints: ['https://a.b:2379', 'https://[fd00::1]:2379'], tls: {secretName: a}}}",
        Accepted,
    );
    for endpoints in ["", "'a:2379'", "'http://a'", "'http://root:secret@a:2379'", "'http://a:2379/path'"] {
        create(&format!("bootstrap: {{join: {{endpoints: [{endpoints}]}}}}"), Refused("client URLs like"));
    }
    create(
        "bootstrap: {join: {endpoints: ['http://a:1'], login: {}}}",
        Refused("either secretName or folder"),
    );
    create("bootstrap: {join: {endpoints: ['http://a:1']}, adopt: true}", Refused("remove adopt and from"));
    create("bootstrap: {adopt: null, token: a}", Accepted);
    create("bootstrap: {adopt: \"true\"}", Malformed("is not true or false"));

    for field in ["podTemplate", "services.client"] {
        let mut template = |template: &str, verdict| {
            let fields = match field {
                "podTemplate" => format!("podTemplate: {template}"),
                _ => format!("services: {{client: {template}}}"),
            };
            create(&fields, verdict);
        };

        for accepted in [
            "null",
            "{}",
            "{metadata: null, spec: null}",
            "{spec: {nodeSelector: {a: b}, affinity: null, inAVersionToCome: [1, {a: null}]}}",
            "{spec: {containers: [{name: etcd, resources: {limits: {memory: 1Gi, cpu: 2}}}]}}",
            "{metadata: {labels: {a: b, c: null}, annotations: {a.b/c: \"\"}}}",
            "{metadata: {labels: null, annotations: {}}}",
        ] {
            template(accepted, Accepted);
        }

        for (refused, expected) in [
            ("{containers: []}", "containers: unknown field: valid fields are metadata and spec"),
            ("{kind: Pod, spec: {}}", "kind: unknown field: valid fields are metadata and spec"),
            (
                "{metadata: {name: x}}",
                "metadata.name: unknown field: valid fields are labels and annotations",
            ),
            ("{metadata: [a]}", "metadata: expected an object"),
            ("{metadata: {labels: x}}", "metadata.labels: expected an object"),
            (
                "{metadata: {labels: {a: 1}}}",
                "metadata.labels.a: expected a string: write it in quotes, \"1\"",
            ),
            ("{metadata: {annotations: {a: true}}}", "metadata.annotations.a: expected a string"),
            ("{spec: []}", "spec: expected an object"),
            ("text", "expected an object"),
        ] {
            template(refused, Malformed(expected));
        }
    }

    create("services: {}", Accepted);
    create("services: {peers: {}}", Malformed("spec.services.peers is not a field"));
}

pub fn common_metadata(cases: &mut Vec<Case>) {
    let mut metadata = |fields: &str, verdict| {
        cases.push(case("demo", None, &format!("{{size: 3, commonMetadata: {{{fields}}}}}"), verdict));
    };
    let long = "a".repeat(64);

    metadata("labels: null, annotations: null", Accepted);
    metadata("labels: {team: a_B.1, example.com/Cost-center: '', app.kubernetes.io/part-of: shop}", Accepted);
    metadata("annotations: {example.com/owner: 'Shop team <shop@example.com>'}", Accepted);

    for field in ["labels", "annotations"] {
        for key in ["a b", "-a", "a/", "/a", "a/b/c", "Example.com/a", "a..b/c", &long] {
            metadata(&format!("{field}: {{{key:?}: x}}"), Refused("a key must be 1 to 63 letters"));
        }
        metadata(&format!("{field}: {{quorate.dev/cluster: x}}"), Refused("reserved for Quorate"));
    }
    for value in ["a b", "a-", "a@b", &long] {
        metadata(&format!("labels: {{team: {value:?}}}"), Refused("the value of a label must be at most 63"));
    }
    metadata("labels: {app.kubernetes.io/instance: x}", Refused("reserved for Quorate"));
}
