//! The dashboard has a valid layout, and takes its data source from a variable.

use std::collections::BTreeSet;

use quorate_test::prometheus::tile_color;
use serde_json::Value;

use super::monitoring::file;

fn dashboard() -> Value {
    serde_json::from_str(&file("charts/quorate/files/dashboard.json")).unwrap()
}

/// Returns the location and PromQL expression of every panel and variable.
pub fn expressions() -> Vec<(String, String)> {
    let dashboard = dashboard();
    let mut all = Vec::new();
    for panel in dashboard["panels"].as_array().unwrap() {
        for target in panel["targets"].as_array().into_iter().flatten() {
            let title = format!("panel {}", panel["title"]);
            all.push((title, target["expr"].as_str().unwrap().replace("$__rate_interval", "5m")));
        }
    }
    for variable in dashboard["templating"]["list"].as_array().unwrap() {
        if let Some(query) = variable["query"]["query"].as_str() {
            all.push((format!("variable {}", variable["name"]), query.to_owned()));
        }
    }
    all
}

#[test]
fn panels_do_not_overlap_and_use_the_selected_data_source() {
    let dashboard = dashboard();
    let source = serde_json::json!({ "type": "prometheus", "uid": "${datasource}" });
    let variables = dashboard["templating"]["list"].as_array().unwrap();
    assert!(
        variables
            .iter()
            .any(|variable| variable["name"] == "datasource" && variable["type"] == "datasource")
    );
    assert!(dashboard["schemaVersion"].as_i64().unwrap() >= 36 && dashboard["uid"] == "quorate");
    let (mut taken, mut ids, mut rows) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    for panel in dashboard["panels"].as_array().unwrap() {
        let title = &panel["title"];
        assert!(ids.insert(panel["id"].as_i64().unwrap()), "the ID of {title} is taken");
        let side = |name: &str| panel["gridPos"][name].as_i64().unwrap();
        for x in side("x")..side("x") + side("w") {
            for y in side("y")..side("y") + side("h") {
                assert!((0..24).contains(&x) && taken.insert((x, y)), "{title} overlaps another panel");
            }
        }
        if panel["type"] == "row" {
            rows.push(title.as_str().unwrap().to_owned());
            continue;
        }
        assert_eq!(panel["datasource"], source, "{title}");
        assert!(
            panel["description"].as_str().is_some_and(|text| !text.is_empty()),
            "{title} has no description"
        );
        let targets = panel["targets"].as_array().unwrap();
        let letters: BTreeSet<_> = targets.iter().map(|target| target["refId"].as_str().unwrap()).collect();
        assert!(!targets.is_empty() && letters.len() == targets.len(), "{title}");
        assert!(targets.iter().all(|target| target["datasource"] == source), "{title}");
    }
    assert_eq!(rows, ["Clusters", "Members", "Operator", "Registrator"]);
}

#[test]
fn no_tile_is_green_without_data() {
    for tile in dashboard()["panels"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|panel| panel["type"] == "stat")
    {
        assert_ne!(tile_color(tile, None), "green", "{}", tile["title"]);
        assert!(!tile["targets"].to_string().contains("vector("), "{} makes up a value", tile["title"]);
    }
}
