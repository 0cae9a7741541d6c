//! Requests to etcd's JSON gateway, sent with curl.

use std::{path::PathBuf, process::Command};

use base64::{Engine, engine::general_purpose::STANDARD};
use quorate_test::{
    clients::{credentials, read},
    up::Up,
};
use serde_json::{Value, json};

/// Encodes a key or a value for the gateway.
pub fn encode(text: &str) -> String {
    STANDARD.encode(text)
}

/// Returns a curl command that ignores the machine's curl and proxy settings.
pub fn curl() -> Command {
    let mut command = Command::new("curl");
    command.args(["--disable", "--silent", "--show-error", "--noproxy", "*", "--max-time", "90"]);
    command
}

/// A client of one member, which uses only the files in a user's directory.
pub struct Gateway {
    dir: PathBuf,
    pub url: String,
    presents_certificate: bool,
    token: Option<String>,
}

impl Gateway {
    /// Selects the user's first endpoint, without logging in.
    pub fn new(up: &Up, user: &str) -> Self {
        let dir = credentials(up, user);
        let url = read(&dir, "endpoints").split(',').next().unwrap().to_owned();
        let presents_certificate = !read(&up.dir(), "cluster.yaml").contains("serverOnly: true");
        Self { dir, url, presents_certificate, token: None }
    }

    pub fn log_in(&mut self) {
        self.token = None;
        let login = json!({ "name": read(&self.dir, "username"), "password": read(&self.dir, "password") });
        self.token = Some(
            self.succeed("/v3/auth/authenticate", &login)["token"]
                .as_str()
                .unwrap()
                .to_owned(),
        );
    }

    /// Builds a POST request, or a GET request if the body is null. Patroni and APISIX both use HTTP/1.1.
    pub fn request(&self, path: &str, body: &Value) -> Command {
        let mut command = curl();
        command
            .current_dir(&self.dir)
            .args(["--http1.1", "--no-buffer", "--cacert", "ca.crt"]);
        if self.presents_certificate {
            command.args(["--cert", "tls.crt", "--key", "tls.key"]);
        }
        if let Some(token) = &self.token {
            command.args(["--header", &format!("Authorization: {token}")]);
        }
        if !body.is_null() {
            command.args(["--data-binary", &body.to_string()]);
        }
        command.arg(format!("{}{path}", self.url));
        command
    }

    /// Returns the status code and the body of the response.
    pub fn send(&self, path: &str, body: &Value) -> (u16, String) {
        let output = self
            .request(path, body)
            .args(["--write-out", "\n%{http_code}"])
            .output()
            .unwrap();
        assert!(output.status.success(), "{path}: {output:?}");
        let text = String::from_utf8(output.stdout).unwrap();
        let (body, status) = text.rsplit_once('\n').unwrap();
        (status.parse().unwrap(), body.to_owned())
    }

    pub fn succeed(&self, path: &str, body: &Value) -> Value {
        let (status, body) = self.send(path, body);
        assert_eq!(status, 200, "{path}: {body}");
        serde_json::from_str(&body).unwrap()
    }
}
