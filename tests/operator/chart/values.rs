//! Checks that the values schema covers every value and rejects unknown ones.

use quorate_test::tree::read;
use quorate_util::yaml;
use serde_json::Value;

/// Compares the values with the schema in both directions. Free-form maps are not compared key by key.
fn compare(at: &str, values: &Value, schema: &Value, wrong: &mut Vec<String>) {
    let (Some(values), Some(known)) = (values.as_object(), schema["properties"].as_object()) else {
        return;
    };
    if schema["additionalProperties"] != false {
        wrong.push(format!("{at} allows unknown fields"));
    }
    for (name, value) in values {
        // A null value removes the default. With `keep:` left empty, `helm uninstall` would delete the
        // CRDs and therefore every cluster.
        let is_group = known.get(name).is_some_and(|item| item["required"] != Value::Null);
        let has_default =
            value.is_boolean() || value.is_number() || value.as_str().is_some_and(|text| !text.is_empty());
        let is_required = schema["required"]
            .as_array()
            .is_some_and(|all| all.iter().any(|item| item == name));
        // A missing switch is off. A new one must be optional, or `helm upgrade --reuse-values` would fail.
        if *value != false && (is_group || has_default) != is_required {
            wrong.push(format!(
                "{at}.{name}: the schema must require a value if and only if its default is not empty"
            ));
        }
        match known.get(name) {
            Some(schema) => compare(&format!("{at}.{name}"), value, schema, wrong),
            None => wrong.push(format!("{at}.{name} is not in the schema")),
        }
    }
    // User-supplied maps have no complete defaults, and `global` belongs to parent charts.
    let filled = values.is_empty() || ["resources", "affinity"].iter().any(|resource| at.ends_with(resource));
    let missing = known
        .keys()
        .filter(|name| !filled && *name != "global" && !values.contains_key(*name));
    wrong.extend(missing.map(|name| format!("{at}.{name} is not in values.yaml")));
}

#[test]
fn the_schema_matches_the_values() {
    for chart in ["quorate", "etcd-cluster"] {
        let values: Value = yaml::from_str(&read(&format!("charts/{chart}/values.yaml"))).unwrap();
        let schema: Value =
            serde_json::from_str(&read(&format!("charts/{chart}/values.schema.json"))).unwrap();
        let mut wrong = Vec::new();
        compare(chart, &values, &schema, &mut wrong);
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }
}

#[test]
fn the_readme_describes_every_value() {
    for (chart, least) in [("quorate", 40), ("etcd-cluster", 10)] {
        let readme = read(&format!("charts/{chart}/README.md"));
        let rows: Vec<_> = readme.lines().skip_while(|line| !line.starts_with("|-----")).skip(1).collect();
        assert!(rows.len() > least, "{chart}: {}", rows.len());
        let bare: Vec<_> = rows.iter().filter(|row| row.trim_end().ends_with("|  |")).collect();
        assert!(bare.is_empty(), "without a comment in the values.yaml of {chart}: {bare:#?}");
    }
}
