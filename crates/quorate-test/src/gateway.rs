//! A client of etcd's JSON gateway, and a client that never logs in.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::{self, JoinHandle},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::MILLIS;

/// Calls the gateway with curl.
#[derive(Clone)]
pub struct Gateway {
    /// Holds `ca.crt`, and `tls.crt` and `tls.key` if the client presents a certificate.
    files: Arc<TempDir>,
    /// The name to verify in the server certificate, if it does not list the member's address.
    server_name: Option<String>,
}

impl Gateway {
    /// Uses those of the TLS files in `data` that exist. `names` are their keys: the CA, the certificate and its key.
    pub fn new(data: &BTreeMap<String, String>, names: &[&str], server_name: Option<String>) -> Self {
        let files = tempfile::tempdir().unwrap();
        for (file, name) in ["ca.crt", "tls.crt", "tls.key"].into_iter().zip(names) {
            fs::write(files.path().join(file), &data[*name]).unwrap();
        }
        Self { files: Arc::new(files), server_name }
    }

    /// Returns the status code and the response of the member at `address`. The code is 0 without a response.
    pub fn post(&self, address: &str, path: &str, body: &Value, token: Option<&str>) -> (u16, Value) {
        let mut curl = Command::new("curl");
        // etcd ignores the member's certificate only in requests with an Accept header, so none is sent.
        curl.current_dir(self.files.path())
            .args([
                "--silent",
                "--noproxy",
                "*",
                "--max-time",
                "20",
                "--cacert",
                "ca.crt",
                "--header",
                "Accept:",
            ])
            .args(["--write-out", "\n%{http_code}", "--data", &body.to_string()]);

        if let Some(token) = token {
            curl.args(["--header", &format!("Authorization: {token}")]);
        }
        if self.files.path().join("tls.crt").exists() {
            curl.args(["--cert", "tls.crt", "--key", "tls.key"]);
        }

        let host = self.server_name.as_deref().unwrap_or(address);
        curl.args(["--connect-to", &format!("::{address}"), &format!("https://{host}/v3/{path}")]);

        let output = String::from_utf8(curl.output().unwrap().stdout).unwrap();
        let (response, code) = output.rsplit_once('\n').unwrap();
        (code.parse().unwrap(), serde_json::from_str(response).unwrap_or_default())
    }

    /// Returns the token of a new login.
    pub fn log_in(&self, address: &str, (user, password): (&str, &str)) -> Option<String> {
        let (_, login) =
            self.post(address, "auth/authenticate", &json!({"name": user, "password": password}), None);
        login["token"].as_str().map(str::to_owned)
    }

    /// Returns the status code of a put with this token.
    pub fn put(&self, address: &str, token: &str, key: &str) -> u16 {
        self.post(address, "kv/put", &put(key), Some(token)).0
    }

    /// Returns whether a user can log in and put a key.
    pub fn can_put(&self, address: &str, login: (&str, &str), key: &str) -> bool {
        self.log_in(address, login)
            .is_some_and(|token| self.put(address, &token, key) == 200)
    }

    /// Makes a call as the admin user, which must succeed.
    pub fn as_admin(&self, address: &str, password: &str, path: &str, body: &Value) {
        let token = self.log_in(address, ("quorate-admin", password)).expect("the admin logs in");
        assert_eq!(self.post(address, path, body, Some(&token)).0, 200, "{path}");
    }

    /// Returns a token whose raft index is far above that of earlier backups. No revision shows the difference.
    pub fn late_token(&self, address: &str, admin: &str, login: (&str, &str)) -> String {
        thread::scope(|scope| {
            for _ in 0..10 {
                // curl repeats the request for each number.
                scope.spawn(|| self.as_admin(address, admin, "maintenance/alarm?[1-500]", &json!({})));
            }
        });

        let token = self.log_in(address, login).unwrap();
        assert!(token.rsplit('.').next().unwrap().parse::<u64>().unwrap() > 5000);
        token
    }

    /// Returns the status codes of a read, a write and an administrative call without a login.
    pub fn without_login(&self, address: &str) -> [u16; 3] {
        let key = json!({"key": STANDARD.encode("/app/a")});
        [("kv/range", key), ("kv/put", put("/app/anonymous")), ("auth/user/list", json!({}))]
            .map(|(path, body)| self.post(address, path, &body, None).0)
    }

    /// Keeps calling every member without a login.
    pub fn keep_trying(&self, addresses: impl Fn() -> Vec<String> + Send + 'static) -> Anonymous {
        let gateway = self.clone();
        let stop = Arc::new(AtomicBool::new(false));
        let thread_stop = Arc::clone(&stop);

        let thread = thread::spawn(move || {
            let mut codes = Vec::new();
            let mut is_last = false;
            while !is_last {
                is_last = thread_stop.load(Ordering::Relaxed);
                codes.extend(addresses().iter().flat_map(|address| gateway.without_login(address)));
                thread::sleep(MILLIS(200));
            }
            codes
        });

        Anonymous { stop, thread: Some(thread) }
    }
}

fn put(key: &str) -> Value {
    json!({"key": STANDARD.encode(key), "value": STANDARD.encode("1")})
}

/// A client that keeps calling the members without logging in.
pub struct Anonymous {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Vec<u16>>>,
}

impl Anonymous {
    /// Stops the client, and asserts that etcd refused some of its requests and granted none.
    pub fn assert_refused(mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let codes = self.thread.take().unwrap().join().unwrap();
        assert!(codes.iter().any(|code| (400..500).contains(code)) && !codes.contains(&200), "{codes:?}");
    }
}

impl Drop for Anonymous {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// Returns the files in a user's directory, by name.
pub fn user_files(dir: &Path) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).into_iter().flatten() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        if let Ok(text) = fs::read_to_string(dir.join(&name)) {
            files.insert(name, text);
        }
    }
    files
}
