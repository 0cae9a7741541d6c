//! The real Prometheus, with jobs from `examples/monitoring/prometheus.yaml` and the unchanged alert rules.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    process::{Child, Command, Stdio},
    thread::sleep,
    time::Instant,
};

use quorate_util::yaml;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    SECONDS,
    etcd::{http_status, wait_until},
    ports::free_port,
    tree,
};

const HEALTH_TILES: [&str; 2] = ["Unavailable", "Degraded"];

/// A Prometheus server. The process is killed on drop.
pub struct Prometheus {
    process: Child,
    url: String,
    _dir: TempDir,
}

/// Returns a job of the example configuration.
pub fn job(name: &str) -> Value {
    let example: Value = yaml::from_str(&tree::read("examples/monitoring/prometheus.yaml")).unwrap();
    let jobs = example["scrape_configs"].as_array().unwrap();
    jobs.iter().find(|job| job["job_name"] == name).unwrap().clone()
}

/// Returns a job of the example configuration with other targets.
pub fn static_job(name: &str, targets: &[String]) -> Value {
    let mut job = job(name);
    job["static_configs"][0]["targets"] = json!(targets);
    job
}

/// Returns the rules that the manual selects for hosts and for local mode.
pub fn rules_without_operator() -> Value {
    let mut rules: Value = yaml::from_str(&tree::read("charts/quorate/files/rules.yaml")).unwrap();
    rules["groups"]
        .as_array_mut()
        .unwrap()
        .retain(|group| group["name"] != "quorate-operator");
    rules
}

/// Returns the color of a tile with this value. Without data, Grafana uses the base color.
pub fn tile_color(tile: &Value, value: Option<f64>) -> String {
    let steps = tile["fieldConfig"]["defaults"]["thresholds"]["steps"].as_array().unwrap();
    let step = steps.iter().rfind(|step| step["value"].as_f64() <= value).unwrap();
    step["color"].as_str().unwrap().to_owned()
}

fn dashboard() -> Value {
    serde_json::from_str(&tree::read("charts/quorate/files/dashboard.json")).unwrap()
}

impl Prometheus {
    /// Starts the server, and waits until it has scraped `targets` targets twice.
    pub fn start(program: &Path, jobs: &[Value], rules: &Value, targets: usize) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let rules_file = dir.path().join("rules.yaml");
        let address = format!("127.0.0.1:{}", free_port());

        let global = json!({"scrape_interval": "3s", "evaluation_interval": "3s"});
        let configuration = json!({"global": global, "rule_files": ["rules.yaml"], "scrape_configs": jobs});
        fs::write(dir.path().join("prometheus.yaml"), configuration.to_string()).unwrap();
        fs::write(&rules_file, "").unwrap();

        let flags = [
            "--config.file=prometheus.yaml",
            "--storage.tsdb.path=data",
            "--web.enable-lifecycle",
            "--log.level=warn",
        ];
        let process = Command::new(program)
            .current_dir(&dir)
            .args(flags)
            .arg(format!("--web.listen-address={address}"))
            .env("NO_PROXY", "*")
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let server = Self { process, url: format!("http://{address}"), _dir: dir };

        wait_until("Prometheus is ready", || http_status(&format!("{}/-/ready", server.url)) == Some(200));
        server.wait_for(&format!("count(sum_over_time(up[1m]) >= 2) == {targets}"));

        // Before the first scrape, the alert for an absent operator would be pending.
        fs::write(rules_file, rules.to_string()).unwrap();
        server.request("-/reload", &["--request", "POST"]);
        server
    }

    fn request(&self, path: &str, arguments: &[&str]) -> Value {
        let url = format!("{}/{path}", self.url);
        let flags = ["--silent", "--show-error", "--fail", "--noproxy", "*", &url];
        let output = tree::run("curl".as_ref(), &[&flags, arguments].concat());

        let body = tree::output_text(&output).unwrap_or_else(|error| panic!("{path} {arguments:?}: {error}"));
        serde_json::from_str(&body).unwrap_or_default()
    }

    /// Returns the series that an expression selects now.
    pub fn query(&self, expression: &str) -> Vec<Value> {
        let response = self.request("api/v1/query", &["--data-urlencode", &format!("query={expression}")]);
        response["data"]["result"].as_array().unwrap().clone()
    }

    /// Waits until an expression selects a series.
    pub fn wait_for(&self, expression: &str) {
        let start = Instant::now();
        while self.query(expression).is_empty() {
            assert!(
                start.elapsed() < SECONDS(600),
                "{expression} is empty: {:#?}",
                self.query("ALERTS or up == 0")
            );
            sleep(SECONDS(2));
        }
    }

    /// Asserts that no alert has been pending, after watching for another half minute. Alerts about latency depend
    /// on the speed of the machine, and are only printed.
    #[track_caller]
    pub fn assert_quiet(&self, description: &str) {
        sleep(SECONDS(30));

        let past_alerts = |matcher: &str| {
            let series = self.query(&format!("count_over_time(ALERTS{{alertname{matcher}'.*Slow.*'}}[1h])"));
            Vec::from_iter(series.iter().map(Value::to_string))
        };
        let slow = past_alerts("=~");
        let alerts = past_alerts("!~");
        println!("{description}: latency alerts: {slow:?}");

        let failed = self.query("increase(grpc_server_handled_total{grpc_code!='OK'}[1h]) > 0");
        let failed: BTreeSet<_> = failed
            .iter()
            .map(|series| ["grpc_method", "grpc_code"].map(|label| series["metric"][label].as_str()))
            .collect();
        assert!(alerts.is_empty(), "{description}:\n{}\nfailed requests: {failed:?}", alerts.join("\n"));
        assert!(self.rules().iter().all(|rule| rule["health"] == "ok"), "{:#?}", self.rules());
    }

    /// Returns the rules that the server has loaded.
    pub fn rules(&self) -> Vec<Value> {
        let groups = self.request("api/v1/rules", &[])["data"]["groups"].take();
        groups
            .as_array()
            .unwrap()
            .iter()
            .flat_map(|group| group["rules"].as_array().unwrap().clone())
            .collect()
    }

    pub fn wait_firing(&self, alerts: &[&str]) {
        for alert in alerts {
            self.wait_for(&format!("ALERTS{{alertname='{alert}', alertstate='firing'}}"));
        }
    }

    /// Waits until these alerts are at least pending. `tests/repository/alerts/` shows in virtual time that they fire.
    pub fn wait_pending(&self, alerts: &[&str]) {
        for alert in alerts {
            self.wait_for(&format!("ALERTS{{alertname='{alert}'}}"));
        }
    }

    /// Waits until a critical alert fires whose runbook leads to the disaster recovery, and asserts that no tile is green.
    #[track_caller]
    pub fn wait_for_outage(&self, alert: &str) {
        self.wait_for(&format!("ALERTS{{alertname='{alert}', alertstate='firing', severity='critical'}}"));
        assert!(
            tree::read(&format!("docs/runbooks/{alert}.md")).contains("troubleshooting/disaster-recovery.md")
        );

        assert_eq!(self.tiles("green"), [""; 0]);
        assert_eq!(self.tiles("red"), HEALTH_TILES);
    }

    /// Waits until no critical alert is pending, and the dashboard shows a healthy cluster.
    pub fn wait_for_health(&self) {
        self.wait_for(
            "absent(ALERTS{severity='critical'}) and on () quorate_cluster_condition{condition='Ready'} == 1",
        );
        wait_until("the dashboard is green", || {
            sleep(SECONDS(1));
            self.tiles("green") == HEALTH_TILES
                && self.tiles("red").is_empty()
                && self.tiles("orange").is_empty()
        });
    }

    /// Returns the titles of the tiles that have this color now.
    fn tiles(&self, color: &str) -> Vec<String> {
        let dashboard = dashboard();
        let panels = dashboard["panels"].as_array().unwrap();

        let mut titles = Vec::new();
        for tile in panels.iter().filter(|panel| panel["type"] == "stat") {
            let series = self.query(tile["targets"][0]["expr"].as_str().unwrap());
            let value = series.first().map(|first| first["value"][1].as_str().unwrap().parse().unwrap());
            if tile_color(tile, value) == color {
                titles.push(tile["title"].as_str().unwrap().to_owned());
            }
        }

        titles
    }

    /// Asserts that each selected query of the dashboard has returned a number, with "All" for its variables.
    pub fn assert_dashboard_has_data(&self, select: impl Fn(&str) -> bool) {
        let mut all = queries(&dashboard());
        all.retain(|query| select(query));
        assert!(all.len() > 10, "{all:?}");

        all.retain(|query| {
            let query = query
                .replace("$__rate_interval", "1m")
                .replace("$namespace", ".*")
                .replace("$cluster", ".+");
            self.query(&format!("count_over_time((({query}) > -Inf)[20m:15s])")).is_empty()
        });
        assert!(all.is_empty(), "these queries return no data: {all:#?}");
    }
}

fn queries(value: &Value) -> Vec<String> {
    match value {
        Value::Object(fields) => fields
            .values()
            .flat_map(queries)
            .chain(value["expr"].as_str().map(str::to_owned))
            .collect(),
        Value::Array(items) => items.iter().flat_map(queries).collect(),
        _ => Vec::new(),
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
