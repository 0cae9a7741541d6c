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

/// A Prometheus server. The process is killed on drop.
pub struct Prometheus {
    process: Child,
    url: String,
    _dir: TempDir,
}

/// Returns a job of the example configuration.
pub fn job(name: &str) -> Value {
    let example: Value = yaml::from_str(&tree::read("examples/monitoring/prometheus.yaml")).unwrap();
    example["scrape_configs"].as_array().unwrap().iter().find(|job| job["job_name"] == name).unwrap().clone()
}

impl Prometheus {
    /// Starts the server, and waits until it has scraped `targets` targets twice.
    pub fn start(program: &Path, jobs: &[Value], rules: &Value, targets: usize) -> Self {
        let (dir, address) = (tempfile::tempdir().unwrap(), format!("127.0.0.1:{}", free_port()));
        let global = json!({"scrape_interval": "3s", "evaluation_interval": "3s"});
        let configuration = json!({"global": global, "rule_files": ["rules.yaml"], "scrape_configs": jobs});
        fs::write(dir.path().join("prometheus.yaml"), configuration.to_string()).unwrap();
        fs::write(dir.path().join("rules.yaml"), "").unwrap();
        let flags = [
            "--config.file=prometheus.yaml",
            "--storage.tsdb.path=data",
            "--web.enable-lifecycle",
            "--log.level=warn",
        ];
        let mut command = Command::new(program);
        command
            .current_dir(&dir)
            .args(flags)
            .arg(format!("--web.listen-address={address}"))
            .env("NO_PROXY", "*");
        let (process, rules_file) =
            (command.stdout(Stdio::null()).spawn().unwrap(), dir.path().join("rules.yaml"));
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
        let body = tree::output_text(&tree::run("curl".as_ref(), &[&flags, arguments].concat()));
        serde_json::from_str(&body.unwrap_or_else(|error| panic!("{path} {arguments:?}: {error}")))
            .unwrap_or_default()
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
        let [slow, alerts] = ["=~", "!~"].map(|matcher| {
            let series = self.query(&format!("count_over_time(ALERTS{{alertname{matcher}'.*Slow.*'}}[1h])"));
            Vec::from_iter(series.iter().map(Value::to_string))
        });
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

    /// Asserts that each selected query of the dashboard has returned a number, with "All" for its variables.
    pub fn assert_dashboard_has_data(&self, select: impl Fn(&str) -> bool) {
        let mut all =
            queries(&serde_json::from_str(&tree::read("charts/quorate/files/dashboard.json")).unwrap());
        all.retain(|query| select(query));
        assert!(all.len() > 10, "{all:?}");
        all.retain(|query| {
            let query =
                query.replace("$__rate_interval", "1m").replace("$namespace", ".*").replace("$cluster", ".+");
            self.query(&format!("count_over_time((({query}) > -Inf)[20m:15s])")).is_empty()
        });
        assert!(all.is_empty(), "these queries return no data: {all:#?}");
    }
}

fn queries(value: &Value) -> Vec<String> {
    match value {
        Value::Object(fields) => {
            fields.values().flat_map(queries).chain(value["expr"].as_str().map(str::to_owned)).collect()
        }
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
