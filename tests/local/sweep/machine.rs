//! A local cluster that an ordinary user runs on a disk of its own, and the faults of that machine.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use quorate_plan::version::Minor;
use quorate_test::{
    etcd::{binary, freeze, wait_until},
    output::succeeds,
    sweep::{Fault, Scope, probes},
    up::{Up, processes_below},
};
use rustix::process::{Pid, Signal, kill_process};

const USER: &str = "65534";

/// Runs the current test again in a private mount namespace, so that no mount outlives the test.
pub fn with_private_mounts(test: impl FnOnce()) {
    const INSIDE: &str = "QUORATE_TEST_PRIVATE_MOUNTS";
    if std::env::var_os(INSIDE).is_some() {
        return test();
    }

    let mut command = Command::new("unshare");
    command.arg("--mount").arg(std::env::current_exe().unwrap()).env(INSIDE, "1");
    command.args(["--exact", "--nocapture", std::thread::current().name().unwrap()]);
    assert!(command.status().unwrap().success());
}

pub struct Machine {
    pub up: Up,
    /// The commands that remove the fault.
    remedy: String,
}

impl Machine {
    pub fn new() -> Self {
        let mut machine = Self { up: Up::prepare(&binary(Minor::V3_6), 3), remedy: String::new() };
        let quorate = machine.up.quorate.display();
        let etcd = machine.up.binary.path.parent().unwrap().display();
        // The user may have no access to the directories that the programs are in.
        machine.sh(&format!(
            r#"chmod 755 .; mkdir programs bin store tmp; touch quorate; chown {USER} store tmp
               mount --bind -o ro '{quorate}' quorate; mount --bind -o ro '{etcd}' programs; ln -s "$PWD"/programs/* bin
               mount -t tmpfs -o size=2g,uid={USER},mode=755 disk cluster
               printf '#!/bin/sh\nTMPDIR=%s/tmp exec setpriv --reuid {USER} --regid {USER} --clear-groups %s/quorate "$@"' "$PWD" "$PWD" >as-user
               chmod 755 as-user"#
        ));

        machine.up.quorate = machine.path("as-user");
        machine.up.binary.path = machine.path("bin/etcd");
        machine.up.environment.push(("QUORATE_TEST_TIMERS".into(), "short".into()));
        machine
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.up.dir().with_file_name(name)
    }

    pub fn sh(&self, script: &str) {
        succeeds(
            &Command::new("sh")
                .args(["-ec", script])
                .current_dir(self.path(""))
                .output()
                .unwrap(),
        );
    }

    pub fn write_spec(&self, fields: &str) {
        self.sh(&format!(
            "echo '{{apiVersion: quorate.dev/v1alpha1, kind: EtcdCluster, metadata: {{name: demo}}, spec: {{{fields}}}}}' >cluster/new
             chown {USER} cluster/new; mv cluster/new cluster/cluster.yaml"
        ));
    }

    /// Runs a command of Quorate with a strict umask. The error is the output of a failed command.
    pub fn run(&self, arguments: &str, as_root: bool) -> Result<(), String> {
        let program = if as_root { "quorate" } else { "as-user" };
        let mut command = Command::new("sh");
        command
            .args(["-c", &format!("umask 077; exec ./{program} {arguments}")])
            .current_dir(self.path(""));
        let output = command.env("QUORATE_DIR", self.up.dir()).output().unwrap();
        if output.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into())
        }
    }

    pub fn signal_up(&self, with: Signal) {
        signal(self.up.pid().cast_signed(), with);
    }

    /// Starts a fault on these members, asserts that it is in effect, and returns the phrases that name the fault.
    pub fn inject(&mut self, fault: Fault, scope: Scope, members: &[String]) -> &'static [&'static str] {
        let each = |script: &str| {
            members
                .iter()
                .map(|name| format!("m=cluster/members/{name}; {script}\n"))
                .collect::<String>()
        };
        // The remount fails if a starting member has allocated more space since `df`.
        let shrink = "mount -o remount,size=$(($(df -k --output=used cluster | tail -1) + 1024))k cluster";
        let (start, remedy, phrases): (String, String, &[&str]) = match (fault, scope) {
            (Fault::PermissionDenied, _) => (
                each("chown 0 $m/data")
                    + if scope == Scope::All {
                        "chown 0 cluster/members"
                    } else {
                        ""
                    },
                format!("find cluster -ignore_readdir_race -user 0 -exec chown {USER} {{}} +"),
                &["permission denied"],
            ),
            // The device of this file system loses all its blocks, so every lookup fails.
            (Fault::IoError, _) => (
                format!(
                    "mkdir failed; mkfs.ext4 -q -O ^has_journal -E root_owner={USER}:{USER} image 2m
                     mount -o loop,errors=continue image failed; truncate -s 0 image
                     device=$(findmnt -no SOURCE failed); losetup -c $device; blockdev --flushbufs $device\n"
                ) + &each("mount --bind failed $m/data"),
                unmount("cluster/"),
                // ext4 may report a missing block as a lack of memory.
                &["input/output error", "cannot allocate memory"],
            ),
            (Fault::FullDisk, Scope::All) => (
                format!("for _ in $(seq 100); do {shrink} && exit; sleep 0.1; done; exit 1"),
                "mount -o remount,size=2g cluster".into(),
                NO_SPACE,
            ),
            (Fault::FullDisk, Scope::One) => {
                ("cat /dev/zero >own/ballast || true".into(), "rm own/ballast".into(), NO_SPACE)
            }
            (Fault::ReadOnlyDisk, Scope::One) => {
                (each("mount --bind -o ro $m $m"), unmount("cluster/"), READ_ONLY)
            }
            (Fault::ReadOnlyDisk, Scope::All) => {
                ("mount --bind -o ro cluster/members cluster/members".into(), unmount("cluster/"), READ_ONLY)
            }
            (Fault::MissingFile, Scope::One) => (
                each("mv $m/member.yaml $m/lost"),
                each("[ ! -d $m ] || mv $m/lost $m/member.yaml"),
                &["member.yaml"],
            ),
            (Fault::MissingFile, Scope::All) => {
                ("mv bin/etcd bin/lost".into(), "mv bin/lost bin/etcd".into(), &["etcd binary"])
            }
            (Fault::MachineDown, Scope::One) => {
                let processes = processes_below(&self.up.member_dir(&members[0]));
                assert!(!processes.is_empty(), "the fault is not in effect: the member has no process");
                processes.into_iter().for_each(freeze);
                return &["not respond", "no response", "timed out"];
            }
            (Fault::MachineDown, Scope::All) => {
                self.power_off();
                return &["is not running", "no cluster status"];
            }
            (Fault::TruncatedDatabase, _) => {
                self.while_stopped(&members[0], &probes::truncate("$m/data/member/snap/db"));
                return &["truncated", "SIGBUS"];
            }
            (Fault::OtherUser, _) => {
                self.sh(&format!("[ $(id -u) = 0 ]; [ $(stat -c %u cluster/record.yaml) = {USER} ]"));
                return &["as that user"];
            }
            (Fault::AdmissionRefusal, _) => unreachable!("the cell is excluded"),
        };

        self.sh(&start);
        self.remedy = remedy;

        self.sh(&each(&match (fault, scope) {
            (Fault::PermissionDenied, _) => probes::denied(USER, "$m/data"),
            (Fault::IoError, _) => probes::unreadable("$m/data/member/snap/db"),
            (Fault::FullDisk, _) => probes::full("$m/data/", probes::WAL_KIB),
            (Fault::ReadOnlyDisk, _) => probes::read_only("$m/data"),
            (Fault::MissingFile, Scope::One) => probes::missing("$m/member.yaml"),
            (Fault::MissingFile, Scope::All) => probes::missing("bin/etcd"),
            _ => unreachable!("{fault:?} has no probe"),
        }));

        phrases
    }

    pub fn remove_fault(&self) {
        self.sh(&self.remedy);
        self.up.processes().into_iter().for_each(|pid| signal(pid, Signal::CONT));
    }

    /// Moves a member's data to a disk of its own.
    pub fn give_own_disk(&self, member: &str) {
        let script =
            "mkdir own; mount -t tmpfs -o size=200m disk own; mv $m/data own; ln -s $PWD/own/data $m/data";
        self.while_stopped(member, script);
    }

    /// Kills a member and runs a script with its directory in `$m`. `up` must be suspended.
    pub fn while_stopped(&self, member: &str, script: &str) {
        kill_below(&self.up.member_dir(member));
        self.sh(&format!("m=cluster/members/{member}; {script}"));
    }

    fn power_off(&mut self) {
        self.up.kill();
        kill_below(&self.up.dir());
    }

    /// Returns a file of a member, or an empty text if it is missing.
    pub fn read(&self, member: &str, file: &str) -> String {
        fs::read_to_string(self.up.member_dir(member).join(file)).unwrap_or_default()
    }
}

const NO_SPACE: &[&str] = &["no space left", "not enough space"];
const READ_ONLY: &[&str] = &["read-only file system"];

/// Returns the command that unmounts everything whose relative path starts with `prefix`.
fn unmount(prefix: &str) -> String {
    format!(
        r#"findmnt -lno TARGET | grep -F "$PWD/{prefix}" | sort -r | xargs -r umount --lazy --no-canonicalize"#
    )
}

fn kill_below(dir: &Path) {
    wait_until("the members have exited", || {
        let running = processes_below(dir);
        running.iter().for_each(|pid| signal(*pid, Signal::KILL));
        running.is_empty()
    });
}

fn signal(pid: i32, signal: Signal) {
    // The process may have exited.
    let _ = kill_process(Pid::from_raw(pid).unwrap(), signal);
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.power_off();
        self.sh(&unmount(""));
    }
}
