//! Object stores and their emulators, on this machine.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
    process::{Child, Command, Stdio},
};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use jiff::Timestamp;
use ring::hmac;

use crate::{
    etcd::{http_status, wait_until},
    ports::free_port,
    tree::{output_text, tool},
};

pub const LOOPBACK: &str = "127.0.0.1";
/// Azurite's well-known development account and key.
const ACCOUNT: &str = "devstoreaccount1";
const KEY: &str = "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw==";

/// An emulator with a bucket named `backups`. The process is killed on drop.
pub struct Cloud {
    child: Child,
    pub url: String,
}

impl Cloud {
    fn start(name: &str, host: &str, flags: &[&str], environment: &[(&str, &str)]) -> Self {
        let binary = tool(name);
        let port = free_port();
        let flags = flags.iter().map(|flag| flag.replace("PORT", &port.to_string()));

        let child = Command::new(binary)
            .args(flags)
            .envs(environment.iter().copied())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let cloud = Self { child, url: format!("http://{host}:{port}") };

        wait_until(&format!("{name} accepts connections"), || TcpStream::connect((host, port)).is_ok());
        cloud
    }

    /// Starts moto, which emulates Amazon S3 and Google Cloud Storage.
    pub fn moto(environment: &[(&str, &str)]) -> Self {
        let cloud = Self::start("moto_server", LOOPBACK, &["-H", LOOPBACK, "-p", "PORT"], environment);
        cloud.put("/backups", "");
        cloud
    }

    /// Starts versitygw, an S3 server that verifies request signatures and keeps its buckets in `dir`.
    pub fn versitygw(host: &str, dir: &Path) -> Self {
        Self::versitygw_with(host, dir, &[])
    }

    /// Starts versitygw with TLS, using tls.crt and tls.key in the directory `keys`.
    pub fn versitygw_under_tls(dir: &Path, keys: &Path) -> Self {
        let certificate = format!("--cert={}/tls.crt", keys.display());
        let key = format!("--key={}/tls.key", keys.display());

        let mut cloud = Self::versitygw_with(LOOPBACK, dir, &[&certificate, &key]);
        cloud.url = cloud.url.replace("http", "https");
        cloud
    }

    fn versitygw_with(host: &str, dir: &Path, more: &[&str]) -> Self {
        fs::create_dir_all(dir.join("backups")).unwrap();

        let port = format!("{host}:PORT");
        let flags = [more, &["--port", &port, "posix", dir.to_str().unwrap()]].concat();
        Self::start(
            "versitygw",
            host,
            &flags,
            &[("ROOT_ACCESS_KEY", "test"), ("ROOT_SECRET_KEY", "testtest")],
        )
    }

    /// Starts MinIO without a bucket. Its built-in KMS has the key `backups`.
    pub fn minio(dir: &Path) -> Self {
        let key = format!("backups:{}", BASE64.encode([7; 32]));
        let dir = dir.to_str().unwrap();
        let environment = [
            ("MINIO_ROOT_USER", "test"),
            ("MINIO_ROOT_PASSWORD", "testtest"),
            ("MINIO_KMS_SECRET_KEY", &key),
            ("MINIO_BROWSER", "off"),
            ("MINIO_UPDATE", "off"),
            ("HOME", dir),
        ];
        let cloud = Self::start(
            "minio",
            LOOPBACK,
            &["server", "--address=127.0.0.1:PORT", &format!("{dir}/data")],
            &environment,
        );

        wait_until("MinIO is ready", || {
            http_status(&format!("{}/minio/health/cluster", cloud.url)) == Some(200)
        });
        cloud
    }

    /// Runs MinIO's client, in which this server has the alias `store`.
    pub fn mc(&self, arguments: &str) -> String {
        let home = tempfile::tempdir().unwrap();
        let mut command = Command::new(tool("mc"));
        command
            .env("MC_HOST_store", self.url.replace("://", "://test:testtest@"))
            .env("NO_PROXY", LOOPBACK)
            .env("MC_CONFIG_DIR", home.path())
            .arg("--quiet")
            .args(arguments.split(' '));

        output_text(&command.output().unwrap()).unwrap_or_else(|error| panic!("mc {arguments}: {error}"))
    }

    pub fn azurite() -> Self {
        // Azurite sends usage data by default.
        let flags = ["--inMemoryPersistence", "--skipApiVersionCheck", "--disableTelemetry"];
        let cloud =
            Self::start("azurite-blob", LOOPBACK, &[&["--blobPort", "PORT"], &flags[..]].concat(), &[]);
        cloud.put_to_azurite("backups", "restype=container", "");
        cloud
    }

    /// Moves a blob in Azurite to the archive tier.
    pub fn archive_blob(&self, key: &str) {
        self.put_to_azurite(&format!("backups/{key}"), "comp=tier", "x-ms-access-tier:Archive\n");
    }

    fn put_to_azurite(&self, path: &str, parameter: &str, headers: &str) {
        let time = Timestamp::now().strftime("%a, %d %b %Y %H:%M:%S GMT");
        let headers = format!("{headers}x-ms-date:{time}\nx-ms-version:2021-08-06\n");

        let resource = format!("/{ACCOUNT}/{ACCOUNT}/{path}\n{}", parameter.replace('=', ":"));
        let string_to_sign = format!("PUT{}{headers}{resource}", "\n".repeat(12));
        let key = hmac::Key::new(hmac::HMAC_SHA256, &BASE64.decode(KEY).unwrap());
        let signature = BASE64.encode(hmac::sign(&key, string_to_sign.as_bytes()));

        let headers = format!("{headers}Authorization: SharedKey {ACCOUNT}:{signature}\n");
        self.put(&format!("/{ACCOUNT}/{path}?{parameter}"), &headers.replace('\n', "\r\n"));
    }

    fn put(&self, path: &str, headers: &str) {
        let address = self.url.trim_start_matches("http://");
        let mut stream = TcpStream::connect(address).unwrap();
        let request = format!(
            "PUT {path} HTTP/1.1\r\nHost: {address}\r\nContent-Length: 0\r\nConnection: close\r\n{headers}\r\n"
        );
        stream.write_all(request.as_bytes()).unwrap();

        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 20"), "{response}");
    }

    /// Returns the client settings.
    pub fn settings(&self) -> Vec<(String, String)> {
        settings(&self.url)
    }
}

/// Returns the client settings for a store at `url`. They always include credentials, so that no client
/// queries a metadata service, and they bypass any proxy in the environment.
pub fn settings(url: &str) -> Vec<(String, String)> {
    let host = url.split(['/', ':']).nth(3).unwrap();
    let settings = [
        ("AWS_ENDPOINT", url),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_REGION", "us-east-1"),
        ("AWS_ACCESS_KEY_ID", "test"),
        ("AWS_SECRET_ACCESS_KEY", "testtest"),
        ("GOOGLE_BASE_URL", url),
        ("GOOGLE_ALLOW_HTTP", "true"),
        ("GOOGLE_BEARER_TOKEN", "Credential=test/20260101/us-east-1/s3/aws4_request"),
        ("AZURE_STORAGE_USE_EMULATOR", "true"),
        ("AZURE_ALLOW_HTTP", "true"),
        ("AZURITE_BLOB_STORAGE_URL", url),
        ("NO_PROXY", host),
        // `NO_PROXY` works only in a child process. In the test's own process, a configured proxy replaces
        // that of the environment, and this one is never used.
        ("AWS_PROXY_URL", url),
        ("AWS_PROXY_EXCLUDES", host),
    ];

    settings.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec()
}

impl Drop for Cloud {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
