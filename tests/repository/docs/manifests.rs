//! Manifests in the documentation and the examples are valid, according to the CRD and to `quorate validate`.

use std::path::Path;

use quorate_api::{manifest, validate};
use quorate_kubernetes::render;
use quorate_test::{
    crd::Crd,
    pages::{ROOT, with_sample_values},
    tree,
};
use quorate_util::yaml;
use serde_json::Value;

use super::convention::all_pages;

/// Returns the errors that the CRD and Quorate's own validation report for an EtcdCluster manifest.
fn errors(text: &str) -> Vec<String> {
    let text = &with_sample_values(text);
    let object: Value = yaml::from_str(text).unwrap();
    let mut found = Crd::shared().validate(&object, None);
    match manifest::read(text) {
        Ok(read) => {
            let problems = validate::check(&read.name, &read.spec).err().unwrap_or_default();
            found.extend(problems.iter().map(ToString::to_string));
            // The status would report template fields that the operator ignores.
            found.extend(read.spec.pod_template.iter().flat_map(render::ignored));
        }
        Err(error) => found.push(error.to_string()),
    }
    found
}

/// Returns the EtcdCluster documents in a file or block.
fn clusters(text: &str) -> Vec<String> {
    let all = yaml::documents(text).into_iter();
    let is_cluster =
        |one: &String| yaml::from_str::<Value>(one).is_ok_and(|object| object["kind"] == "EtcdCluster");
    all.filter(is_cluster).collect()
}

#[test]
fn every_manifest_in_the_documentation_is_valid() {
    let mut count = 0;
    for page in all_pages() {
        for block in page
            .blocks()
            .iter()
            .filter(|block| block.info == "yaml" || block.info == "sh run")
        {
            // Shell blocks have their manifest in a here-document.
            let shell = block
                .text
                .split("<<'MANIFEST'")
                .nth(1)
                .map(|rest| rest.split("\nMANIFEST").next().unwrap());
            let text = shell
                .and_then(|rest| rest.split_once('\n'))
                .map_or(block.text.as_str(), |(_, text)| text);
            if block.info == "sh run" && shell.is_none() {
                continue;
            }
            for text in clusters(text) {
                count += 1;
                let found = errors(&text);
                assert!(found.is_empty(), "{}:{}: {found:?}", page.path.display(), block.line);
            }
        }
    }
    assert!(count >= 3, "only {count} manifests were found");
}

#[test]
fn every_example_is_valid() {
    let mut count = 0;
    let mut dirs = vec![Path::new(ROOT).join("examples")];
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(dir).unwrap().flatten() {
            let path = entry.path();
            if path.is_dir() {
                dirs.push(path);
            } else if path.extension().is_some_and(|item| item == "yaml") {
                let text = std::fs::read_to_string(&path).unwrap();
                for document in yaml::documents(&text) {
                    let read = yaml::from_str::<Value>(&document);
                    assert!(read.is_ok(), "{}: {read:?}", path.display());
                }
                for text in clusters(&text) {
                    count += 1;
                    let found = errors(&text);
                    assert!(found.is_empty(), "{}: {found:?}", path.display());
                }
            }
        }
    }
    assert!(count >= 5, "only {count} clusters were found in the examples");
}

/// The items of the checklist that a manifest decides. A test in `cloud` runs the example.
#[test]
fn the_production_example_follows_the_checklist() {
    let all = tree::objects(&tree::read("examples/kubernetes/production.yaml"));
    let cluster = tree::only(&all, "EtcdCluster");
    for field in [
        "/metadata/labels/quorate.dev~1protected",
        "/spec/version",
        "/spec/etcd/autoCompactionRetention",
        "/spec/backup/schedule",
        "/spec/backup/continuous",
        "/spec/backup/encryption/includeCredentials",
        "/spec/podTemplate/spec/priorityClassName",
        "/spec/podTemplate/spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution",
    ] {
        assert!(cluster.pointer(field).is_some_and(|value| *value != false), "{field}");
    }
    let spec = &cluster["spec"];
    assert!(spec["auth"]["mode"] == "Enabled" && spec["tls"].is_null());
    assert_eq!(tree::only(&all, "EtcdUser")["spec"]["cluster"], cluster["metadata"]["name"]);
    let selector = &tree::only(&all, "NetworkPolicy")["spec"]["podSelector"]["matchLabels"];
    assert_eq!(selector["quorate.dev/cluster"], cluster["metadata"]["name"]);

    let bytes =
        |size: &Value| size.as_str().unwrap().strip_suffix("Gi").unwrap().parse::<u64>().unwrap() << 30;
    let quota = spec["etcd"]["quotaBackendBytes"].as_u64().unwrap();
    assert!(
        bytes(&spec["storage"]["volumeClaimTemplate"]["spec"]["resources"]["requests"]["storage"])
            > 3 * quota
    );
    let resources = &spec["podTemplate"]["spec"]["containers"][0]["resources"];
    assert!(bytes(&resources["requests"]["memory"]) > quota && resources["limits"]["cpu"].is_null());
}

#[test]
fn the_zones_example_requires_three_zones() {
    let cluster: Value = yaml::from_str(&tree::read("examples/kubernetes/zones.yaml")).unwrap();
    assert_eq!(cluster["spec"]["podTemplate"]["spec"]["topologySpreadConstraints"][0]["minDomains"], 3);
}

/// A reader who copied such a key could not restore the backups.
#[test]
fn no_block_has_a_usable_age_recipient() {
    for page in all_pages() {
        assert!(page.blocks().iter().all(|block| !block.text.contains("age1")), "{}", page.path.display());
    }
}

#[test]
fn an_invalid_manifest_is_detected() {
    let wrong =
        "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {name: demo}\nspec: {size: 4}\n";
    assert!(!errors(wrong).is_empty());
}
