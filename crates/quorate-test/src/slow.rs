//! Slow and hung dependencies. Each fault belongs to a process that ends it when its standard input is closed, so that a killed
//! test leaves no disk frozen.

use std::{
    fs,
    io::{BufRead, BufReader},
    os::unix::{fs::PermissionsExt, process::CommandExt},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

/// A fault that lasts until it is dropped.
pub struct Fault(Child);

impl Fault {
    /// Runs a command that prints a line once the fault is in place.
    pub fn start(mut command: Command) -> Self {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()
            .unwrap();

        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
        assert_eq!(line, "ready\n", "{command:?} failed");
        Self(child)
    }

    /// Runs the script `begin` with a `shell`, and `end` when the fault is dropped.
    pub fn between(mut shell: Command, begin: &str, end: &str) -> Self {
        shell.args(["-ec", &format!("{begin}; echo ready; cat; {end}")]);
        Self::start(shell)
    }

    /// Mounts an empty file system that can be frozen.
    pub fn disk(shell: Command, dir: &Path) -> Self {
        let dir = dir.display();
        let begin = format!(
            "mkdir -p {dir}; truncate -s 2G {dir}.image; mkfs.ext4 -q -E lazy_journal_init {dir}.image; \
             mount -o loop,noinit_itable {dir}.image {dir}; rmdir {dir}/lost+found"
        );
        Self::between(shell, &begin, &format!("umount --lazy {dir}"))
    }

    /// Blocks all writes to a [`Self::disk`].
    pub fn freeze(shell: Command, dir: &Path) -> Self {
        let dir = dir.display();
        Self::between(
            shell,
            &format!("mountpoint -q {dir}; fsfreeze -f {dir}"),
            &format!("fsfreeze -u {dir}"),
        )
    }
}

impl Drop for Fault {
    fn drop(&mut self) {
        drop(self.0.stdin.take());
        let _ = self.0.wait();
    }
}

/// Writes a script to `dir` that runs `program` and its children with a delay in each fsync. Returns its path.
pub fn with_slow_fsync(program: &Path, millis: u32, dir: &Path) -> PathBuf {
    let calls = "fsync,fdatasync";
    let script = format!(
        "#!/bin/sh\nexec strace -D -f -qq --seccomp-bpf -A -o '{}' --trace={calls} --inject={calls}:delay_enter={millis}ms '{}' \"$@\"\n",
        dir.join("trace").display(),
        program.display()
    );

    let wrapper = dir.join("quorate");
    fs::write(&wrapper, script).unwrap();
    fs::set_permissions(&wrapper, fs::Permissions::from_mode(0o755)).unwrap();
    wrapper
}
