//! Plants secrets in a cluster and searches a report for them. The tests on all platforms share this file.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Read,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Command, Output},
};

use base64::{
    Engine,
    engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD},
};
use etcd_client::{Client, Compare, CompareOp, PutOptions, Txn, TxnOp};

/// Every planted text begins with this mark, so that a shortened text is found too.
pub const MARK: &str = "xplantedx";
/// What etcd logs first while [`Secrets::plant`] runs. A log with this line also covers the rest.
const FIRST_LINE: &str = "changed a password of a user";

/// Returns the fields of a spec with secrets, authentication, and an etcd that logs all it can. `arguments` are more
/// entries of `extraArgs`.
pub fn spec(arguments: &str) -> [String; 4] {
    [
        "tls: {peer: {mode: Managed}, client: {mode: Managed}}".into(),
        "auth: {mode: Enabled}".into(),
        format!("bootstrap: {{token: {MARK}-token}}"),
        format!(
            "etcd: {{logLevel: debug, extraEnv: {{GOMAXPROCS: '1', API_KEY: {MARK}-variable}}, \
             extraArgs: {{cors: 'https://{MARK}.example:443', {arguments}}}}}"
        ),
    ]
}

/// Makes etcd 3.6 and later log every request as slow.
pub const ALWAYS_SLOW: &str = "warning-apply-duration: 1ns";
/// Makes etcd exit with a last log line that quotes a secret.
pub const INVALID: &str = "max-txn-ops: xplantedx-argument";
/// An EtcdUser with a password, whose permission names a key.
pub const USER: &str = "---\napiVersion: quorate.dev/v1alpha1\nkind: EtcdUser\nmetadata: {name: billing}\n\
    spec: {cluster: demo, password: {}, access: [{prefix: /xplantedx-prefix/, may: ReadWrite}]}\n";

/// The texts that no report may contain.
pub struct Secrets(Vec<String>);

impl Secrets {
    pub fn new() -> Self {
        Self(vec![MARK.into(), "PRIVATE KEY".into()])
    }

    /// Adds a generated password, token or PEM file.
    pub fn add(&mut self, secret: &str) {
        let before = self.0.len();
        // The last line of PEM can be short enough to occur by chance.
        let lines = secret
            .lines()
            .map(str::trim)
            .filter(|line| line.len() >= 12 && !line.starts_with("-----"));
        self.0.extend(lines.map(str::to_owned));
        assert!(self.0.len() > before, "too short to search for: {secret:?}");
    }

    /// Sends keys, values and passwords to etcd, in requests that succeed and in requests that fail.
    pub async fn plant(&mut self, mut root: Client) {
        let [key, value, compared, password, name] = ["key", "value", "compared", "password", "name"]
            .map(|description| format!("{MARK}-{description}"));

        root.user_add(&name, &password, None).await.unwrap();
        root.user_change_password(&name, &password).await.unwrap();
        let login = root.auth_client().authenticate(name.clone(), password.clone()).await.unwrap();
        self.add(login.token().split('.').next().unwrap());
        root.auth_client().authenticate(password, name).await.unwrap_err();

        root.put(&*key, &*value, None).await.unwrap();
        root.put(&*key, &*value, Some(PutOptions::new().with_lease(404)))
            .await
            .unwrap_err();
        root.get(&*key, None).await.unwrap();

        let compare = [Compare::value(&*key, CompareOp::Equal, compared)];
        root.txn(Txn::new().when(compare).or_else([TxnOp::put(&*key, value, None)]))
            .await
            .unwrap();
    }

    /// Returns the first line of a text that contains a secret, plainly or encoded. grep searches for hundreds of
    /// forms at once, which is slow in an unoptimized test.
    pub fn find(&self, text: &str) -> Option<String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();

        let forms = Vec::from_iter(self.0.iter().flat_map(|secret| encodings(secret.as_bytes()))).join("\n");
        let output = Command::new("grep")
            .env("LC_ALL", "C")
            .args(["-aFm1", "-e", &forms])
            .arg(file.path())
            .output()
            .unwrap();
        assert!(matches!(output.status.code(), Some(0 | 1)), "{output:?}");

        if !output.status.success() {
            return None;
        }
        Some(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// Returns the forms in which bytes can appear within a longer text.
fn encodings(secret: &[u8]) -> Vec<String> {
    let hex: String = secret.iter().map(|byte| format!("{byte:02x}")).collect();
    let as_go_prints = Vec::from_iter(secret.iter().map(u8::to_string)).join(" ");
    let mut forms = vec![String::from_utf8_lossy(secret).into_owned(), hex.to_uppercase(), hex, as_go_prints];

    // Base64 encodes groups of three bytes, and the secret can begin anywhere in a group.
    for rest in (0..3).map(|skipped| &secret[skipped..]) {
        let groups = &rest[..rest.len() / 3 * 3];
        forms.extend([STANDARD_NO_PAD.encode(groups), URL_SAFE_NO_PAD.encode(groups)]);
    }
    forms
}

/// The files of a report that contains no secrets.
pub struct Report {
    pub files: BTreeMap<String, String>,
    /// The standard output and standard error of the command.
    terminal: String,
}

impl Report {
    /// Runs `quorate` through `run`, and asserts that the archive is private and that it and the terminal have none
    /// of the secrets.
    pub fn take(secrets: &Secrets, run: impl FnOnce(&[&str]) -> Output) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("report.tar.gz");

        let output = run(&["report", "--to", path.to_str().unwrap()]);
        let terminal = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(output.status.success(), "{terminal}");
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);

        let files = unpack(&path);
        let texts = files.iter().map(|(name, text)| (name.as_str(), text));
        for (name, text) in texts.chain([("terminal", &terminal)]) {
            assert_eq!(secrets.find(&format!("{name}\n{text}")), None, "{name} contains a secret");
        }

        Self { files, terminal }
    }

    #[track_caller]
    pub fn assert_has(&self, file: &str, expected: &str) {
        let text = self
            .files
            .get(file)
            .unwrap_or_else(|| panic!("{file} is missing:\n{}", self.terminal));
        assert!(text.contains(expected), "{file} lacks {expected:?}:\n{text:.4000}");
    }

    /// Asserts that the archive and the terminal list a file as missing, with `expected` in the reason.
    #[track_caller]
    pub fn assert_lacks(&self, file: &str, expected: &str) {
        assert!(!self.files.contains_key(file), "{file} was collected");
        for list in [self.files.get("missing.txt").map_or("", String::as_str), &self.terminal] {
            let listed = |line: &str| line.contains(&format!("{file}: ")) && line.contains(expected);
            assert!(list.lines().any(listed), "{file} is not listed with {expected:?}:\n{list}");
        }
    }

    /// Asserts that the report of a healthy cluster is complete, and that `raw_log` had secrets to lose. It is the
    /// log of the member that received the requests of [`Secrets::plant`], whose files are in the directory `member`.
    #[track_caller]
    pub fn assert_complete(&self, member: &str, raw_log: &str) {
        for description in ["-key", "-value", "-compared", "-password", "-token", ".example"] {
            assert!(
                raw_log.contains(&format!("{MARK}{description}")),
                "etcd did not log {MARK}{description}"
            );
        }
        let is_slow = |line: &str| line.contains("apply request took too long") && line.contains(MARK);
        assert!(raw_log.lines().any(is_slow), "etcd did not log a slow request");

        assert_eq!(self.files.get("missing.txt"), None);
        self.assert_has("version.txt", env!("CARGO_PKG_VERSION"));
        self.assert_has("spec.yaml", "logLevel: debug");
        self.assert_has("spec.yaml", "API_KEY");
        self.assert_has("status.yaml", "AuthReady");
        self.assert_has("explain.txt", "--log-level=debug");
        self.assert_has("explain.txt", "--cors=[redacted]");
        self.assert_has(&format!("{member}/etcd.log"), FIRST_LINE);
        self.assert_has(&format!("{member}/etcd.log"), "apply request took too long");
        self.assert_has(&format!("{member}/metrics.txt"), "\netcd_server_has_leader 1\n");
    }
}

fn unpack(path: &Path) -> BTreeMap<String, String> {
    let mut archive = tar::Archive::new(flate2::read::GzDecoder::new(File::open(path).unwrap()));
    let mut files = BTreeMap::new();
    for entry in archive.entries().unwrap() {
        let mut entry = entry.unwrap();
        let mut text = String::new();
        entry.read_to_string(&mut text).unwrap();

        let path = entry.path().unwrap();
        let name = path.strip_prefix("quorate-report").unwrap().display().to_string();
        files.insert(name, text);
    }
    files
}

/// Adds the private keys and passwords below a directory. Returns their number.
pub fn add_files(secrets: &mut Secrets, dir: &Path) -> usize {
    let mut count = 0;
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        let name = path.file_name().unwrap().to_str().unwrap();
        if path.is_dir() {
            count += add_files(secrets, &path);
        } else if name.ends_with(".key") || ["password", "agents.pem"].contains(&name) {
            secrets.add(&fs::read_to_string(&path).unwrap());
            count += 1;
        }
    }
    count
}
