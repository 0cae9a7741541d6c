//! Runs kubectl against the cluster in `KUBECONFIG`, in a namespace that belongs to the test.

use std::{
    io::Write,
    path::PathBuf,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

/// Takes the place of [`crate::HANG_TIMEOUT`] on Kubernetes, where a busy node needs a minute to start one Pod. It is below the
/// five minutes after which a learner is replaced and Pods are evicted, so that neither can hide a hang.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(240);
/// [`WAIT_TIMEOUT`] for kubectl and Helm.
pub const TIMEOUT_FLAG: &str = "--timeout=240s";

/// The result of a command.
pub struct CommandOutput {
    /// Whether the command succeeded.
    pub ok: bool,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

/// A namespace that is deleted when this value is dropped.
pub struct Namespace {
    binary: PathBuf,
    name: String,
}

impl Namespace {
    /// Creates a namespace with a unique name that begins with `prefix`.
    pub fn create(prefix: &str) -> Self {
        let namespace = Self { binary: kubectl_path(), name: unique(prefix) };
        namespace.must(&["create", "namespace", &namespace.name], "");
        namespace
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Runs kubectl in the namespace.
    pub fn run(&self, args: &[&str], input: &str) -> CommandOutput {
        let mut child = Command::new(&self.binary)
            .args(["--namespace", &self.name])
            .args(args)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("cannot start {}: {error}", self.binary.display()));
        child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();

        let output = child.wait_with_output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        CommandOutput { ok: output.status.success(), out: text(&output.stdout), err: text(&output.stderr) }
    }

    /// Runs kubectl, asserts that it succeeds, and returns its stdout.
    pub fn must(&self, args: &[&str], input: &str) -> String {
        let output = self.run(args, input);
        assert!(output.ok, "kubectl {}: {}\n{input}", args.join(" "), output.err);
        output.out
    }

    /// Turns off the deletion protection of every cluster in the namespace.
    pub fn unprotect_clusters(&self) {
        self.run(&["label", "etcdclusters", "--all", "quorate.dev/protected-"], "");
    }

    /// Retries a kubectl command until it succeeds.
    pub fn eventually(&self, args: &[&str]) -> String {
        let start = Instant::now();
        loop {
            let output = self.run(args, "");
            if output.ok {
                return output.out;
            }

            assert!(
                start.elapsed() < WAIT_TIMEOUT,
                "kubectl {} keeps failing: {}",
                args.join(" "),
                output.err
            );
            std::thread::sleep(Duration::from_millis(200));
        }
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        // A protected cluster would keep its namespace, and disturb later tests.
        self.unprotect_clusters();

        let output = self.run(&["delete", "namespace", &self.name, "--wait=false"], "");
        if !output.ok {
            eprintln!("failed to delete namespace {}: {}", self.name, output.err);
        }
    }
}

/// Returns a name that differs from the other namespaces of this run and from those of earlier runs that are
/// still terminating.
fn unique(prefix: &str) -> String {
    static COUNT: std::sync::atomic::AtomicUsize = std::sync::atomic::AtomicUsize::new(0);
    let count = COUNT.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
    format!("{prefix}-{}-{count}", std::process::id())
}

/// Returns the kubectl in `PATH`, or else the kubectl that was built with the test cluster.
pub fn kubectl_path() -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let cache_dir = std::env::home_dir().unwrap_or_default().join(".cache/quorate/bin");

    std::env::split_paths(&path)
        .chain([cache_dir])
        .map(|dir| dir.join("kubectl"))
        .find(|binary| binary.is_file())
        .expect("kubectl is neither in PATH nor in ~/.cache/quorate/bin")
}
