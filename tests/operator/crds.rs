//! Checks that the checked-in CRDs match the API types.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use quorate_api as api;
use quorate_util::yaml;

#[test]
fn the_checked_in_crds_match_the_types() {
    let mut all = Vec::new();
    for plural in api::crds::PLURALS {
        let path = format!("{}/crds/quorate.dev_{plural}.yaml", env!("CARGO_MANIFEST_DIR"));
        let checked_in = std::fs::read_to_string(&path).unwrap();
        let rendered = api::crds::render_one(plural).unwrap().unwrap();
        assert!(checked_in == rendered, "{path} is out of date: run make crds");
        all.push(rendered);
    }
    assert_eq!(api::crds::render().unwrap(), all.join("---\n"));
    assert_eq!(api::crds::render_one("pods").unwrap(), None);
}

#[test]
fn rendered_crds_round_trip() {
    for (plural, crd) in api::crds::PLURALS.iter().zip(api::crds::all_crds().unwrap()) {
        let text = api::crds::render_one(plural).unwrap().unwrap();
        assert_eq!(yaml::from_str::<CustomResourceDefinition>(&text).unwrap(), crd);
        // kubectl reads YAML 1.1, which rejects tabs and allows long lines. Each CRD must be one document.
        assert_eq!(yaml::documents(&text).len(), 1);
        assert!(!text.contains('\t'));
    }
}

#[test]
fn an_object_that_the_operator_has_not_seen_is_not_healthy() {
    for crd in api::crds::all_crds().unwrap() {
        let kind = &crd.spec.names.kind;
        let schema = serde_json::to_value(&crd.spec.versions[0].schema).unwrap();
        let default = &schema["openAPIV3Schema"]["properties"]["status"]["default"];
        // Only the operator creates EtcdMembers, so no tool waits for them.
        let expected = (kind != "EtcdMember").then_some(-1);
        assert_eq!(default["observedGeneration"].as_i64(), expected, "{kind}");
    }
}

#[test]
fn every_field_of_the_spec_is_described() {
    let mut bare = Vec::new();
    for crd in api::crds::all_crds().unwrap() {
        let schema = &crd.spec.versions[0].schema;
        let schema = serde_json::to_value(schema.as_ref().unwrap().open_api_v3_schema.as_ref()).unwrap();
        find_undescribed("", &schema, &mut bare);
    }
    assert!(bare.is_empty(), "without a description: {}", bare.join(", "));
}

fn find_undescribed(path: &str, schema: &serde_json::Value, bare: &mut Vec<String>) {
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let path = format!("{path}.{name}");
        if field["description"].as_str().is_none_or(str::is_empty) && path != ".spec" && path != ".status" {
            bare.push(path.clone());
        }
        find_undescribed(&path, field, bare);
        find_undescribed(&format!("{path}[]"), &field["items"], bare);
    }
}
