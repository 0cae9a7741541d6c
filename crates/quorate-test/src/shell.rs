//! Runs the code blocks of a manual page in one shell and compares their output with the page.

use std::{
    ffi::OsString,
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Child, Command, ExitStatus, Stdio},
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, kill_process_group};

use crate::pages::{Block, Page};

/// The environment in which a page runs.
pub struct Shell {
    /// The initial working directory.
    pub dir: PathBuf,
    /// Directories to prepend to `PATH`.
    pub path_dirs: Vec<PathBuf>,
    /// Text replacements to apply to the page, such as ports.
    pub replacements: Vec<(String, String)>,
    /// The timeout for all blocks together. A busy machine takes several times as long as an idle one.
    pub limit: Duration,
    /// Additional environment variables.
    pub variables: Vec<(&'static str, OsString)>,
}

/// Marks the beginning of a block in the output.
const MARK: &str = "=== block at line ";

impl Shell {
    /// Runs the page's `sh run` blocks, then kills every process that they started.
    pub fn run(&self, page: &Page) {
        let blocks = page.blocks();
        let script = self.dir.join("page.sh");
        let log = self.dir.join("page.log");
        fs::write(&script, self.script(&blocks)).unwrap();

        let mut child = self.spawn(&script, &log);
        let status = self.wait(&mut child);
        self.kill_all();
        let _ = child.wait();

        let transcript = fs::read_to_string(&log).unwrap_or_default();
        let name = page.path.display();
        assert!(
            status.is_some_and(|status| status.success()),
            "{name}: exit status {status:?}\n{transcript}"
        );
        self.compare(page, &blocks, &transcript);
    }

    fn spawn(&self, script: &Path, log: &Path) -> Child {
        let output = File::create(log).unwrap();
        let mut command = Command::new("setsid");
        command
            .args(["--wait", "bash", "-euo", "pipefail"])
            .arg(script)
            .current_dir(&self.dir)
            .stdin(Stdio::null())
            .stdout(output.try_clone().unwrap())
            .stderr(output);

        let mut path = self.path_dirs.clone();
        path.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
        command.env("PATH", std::env::join_paths(path).unwrap());

        let etcdctl = ["ETCDCTL_ENDPOINTS", "ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"];
        for name in ["QUORATE_DIR", "QUORATE_ETCD", "RUST_LOG"].into_iter().chain(etcdctl) {
            command.env_remove(name);
        }
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));

        command.spawn().unwrap()
    }

    /// Waits for the shell to exit. Returns `None` on a timeout.
    fn wait(&self, child: &mut Child) -> Option<ExitStatus> {
        let start = Instant::now();
        loop {
            if let Some(status) = child.try_wait().unwrap() {
                return Some(status);
            }
            if start.elapsed() > self.limit {
                return None;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Joins the blocks into one script. Each block first prints its line number to delimit its output.
    fn script(&self, blocks: &[Block]) -> String {
        // The shell leads its own process group, so its PID identifies everything that it starts.
        let mut script = "echo $$ >page.pid\n".to_owned();
        for block in blocks.iter().filter(|block| block.info == "sh run") {
            let text = self.replaced(&block.text);
            script += &format!("echo; echo '{MARK}{}'\n{text}\n", block.line);
        }
        script
    }

    fn replaced(&self, text: &str) -> String {
        self.replacements
            .iter()
            .fold(text.to_owned(), |text, (from, to)| text.replace(from, to))
    }

    /// Kills the processes that the page left running.
    fn kill_all(&self) {
        let pid = fs::read_to_string(self.dir.join("page.pid")).unwrap_or_default();
        if let Some(group) = pid.trim().parse().ok().and_then(Pid::from_raw) {
            let _ = kill_process_group(group, Signal::KILL);
        }

        for pid in crate::up::processes_below(&self.dir) {
            if let Some(pid) = Pid::from_raw(pid) {
                let _ = rustix::process::kill_process(pid, Signal::KILL);
            }
        }
    }

    fn compare(&self, page: &Page, blocks: &[Block], transcript: &str) {
        for (block, shown) in blocks.iter().zip(blocks.iter().skip(1)) {
            if block.info != "sh run" || shown.info != "text output" {
                continue;
            }

            let begin = format!("{MARK}{}\n", block.line);
            let printed = transcript.split(&begin).nth(1).unwrap().split(MARK).next().unwrap();
            let lines: Vec<String> = printed.lines().map(normalize_spaces).collect();

            let patterns = self.replaced(&shown.text);
            for expected in patterns.lines().map(normalize_spaces).filter(|line| !line.is_empty()) {
                let found = lines.iter().any(|line| matches_pattern(line, &expected));
                assert!(found, "{}:{}: {expected:?} is not in\n{printed}", page.path.display(), shown.line);
            }
        }
    }
}

fn normalize_spaces(line: &str) -> String {
    line.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Returns whether a line contains the parts of a pattern in order. `…` matches any text.
fn matches_pattern(line: &str, expected: &str) -> bool {
    let mut rest = line;
    for part in expected.split('…').map(str::trim) {
        let Some((_, after)) = rest.split_once(part) else {
            return false;
        };
        rest = after;
    }

    true
}

/// Creates a directory of symlinks to binaries, under the names that the page uses.
pub fn link_binaries(dir: &Path, links: &[(&str, &Path)]) -> PathBuf {
    let binaries = dir.join("programs");
    fs::create_dir_all(&binaries).unwrap();
    for (name, binary) in links {
        std::os::unix::fs::symlink(binary, binaries.join(name)).unwrap();
    }
    binaries
}
