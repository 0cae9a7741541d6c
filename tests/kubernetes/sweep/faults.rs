//! Lasting faults of the volumes and processes of members that run on this machine.

use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::fs::{PermissionsExt, symlink},
    path::Path,
    process::Command,
};

use quorate_test::{
    etcd::wait_until,
    output::succeeds,
    sweep::{Fault, probes},
};
use rustix::process::{Pid, Signal, kill_process};

const DATABASE: &str = "data/member/snap/db";
/// The user of a member's Pod.
const USER: &str = "65532";

/// A member's etcd and its guard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Processes {
    etcd: Pid,
    guard: Pid,
    pub is_frozen: bool,
}

impl Processes {
    /// Finds the etcd that advertises the address of a member in `namespace`.
    pub fn find(namespace: &str, member: &str) -> Option<Self> {
        let flag = format!("--advertise-client-urls=http://{member}.demo-peers.{namespace}.svc");
        fs::read_dir("/proc").unwrap().flatten().find_map(|entry| {
            let etcd = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            let stat = fs::read_to_string(entry.path().join("stat")).ok()?;
            let mut fields = stat.split_once(" (etcd) ")?.1.split(' ');
            let is_frozen = fields.next()? == "T";
            let guard = Pid::from_raw(fields.next()?.parse().ok()?)?;

            let command_line = fs::read_to_string(entry.path().join("cmdline")).ok()?;
            command_line.contains(&flag).then_some(Self { etcd, guard, is_frozen })
        })
    }

    /// Signals both processes, unless they have exited.
    pub fn signal(self, signal: Signal) {
        for pid in [self.etcd, self.guard] {
            let _ = kill_process(pid, signal);
        }
    }
}

fn mount(options: &str, volume: &Path) -> bool {
    Command::new("mount")
        .args(["-t", "tmpfs", "-o", options, "tmpfs"])
        .arg(volume)
        .output()
        .unwrap()
        .status
        .success()
}

fn sh(volume: &Path, script: &str) {
    succeeds(&Command::new("sh").args(["-ec", script]).current_dir(volume).output().unwrap());
}

/// Gives a new volume a file system of its own, if the fault needs one.
pub fn prepare(fault: Fault, volume: &Path) {
    if matches!(fault, Fault::FullDisk | Fault::ReadOnlyDisk) {
        assert!(mount("size=400m,mode=777", volume));
    }
}

/// Starts the fault of a volume, and asserts that it is in effect. `crash` kills the etcd on that volume.
pub fn inject(fault: Fault, volume: &Path, crash: impl Fn()) {
    match fault {
        Fault::PermissionDenied => {
            fs::set_permissions(volume, Permissions::from_mode(0o700)).unwrap();
            sh(volume, &probes::denied(USER, "."));
        }
        Fault::IoError => {
            let name = if volume.join(DATABASE).exists() {
                DATABASE
            } else {
                "quorate.json"
            };
            let file = volume.join(name);
            if file.exists() {
                fs::hard_link(&file, volume.join("intact")).unwrap();
            }

            // A read at the start of this file fails with EIO.
            symlink("/proc/self/mem", volume.join("broken")).unwrap();
            fs::rename(volume.join("broken"), file).unwrap();
            sh(volume, &probes::unreadable(name));
        }
        Fault::FullDisk => {
            let space = rustix::fs::statvfs(volume).unwrap();
            assert!(mount(&format!("remount,nr_blocks={}", space.f_blocks - space.f_bfree + 256), volume));
            let filled = io::copy(&mut io::repeat(0), &mut File::create(volume.join("filler")).unwrap());
            assert_eq!(filled.unwrap_err().kind(), io::ErrorKind::StorageFull);
        }
        // No file may be open for writing. On a real disk, etcd crashes at its next write.
        Fault::ReadOnlyDisk => {
            wait_until("the volume is read-only", || {
                crash();
                mount("remount,ro", volume)
            });
            sh(volume, &probes::read_only("."));
        }
        Fault::MissingFile => fs::remove_file(volume.join(DATABASE)).unwrap(),
        Fault::TruncatedDatabase => {
            sh(volume, &probes::truncate(DATABASE));
            crash();
        }
        _ => panic!("{fault:?} is no fault of a volume"),
    }
}

pub fn remove(fault: Fault, volume: &Path) {
    match fault {
        Fault::PermissionDenied => fs::set_permissions(volume, Permissions::from_mode(0o777)).unwrap(),
        Fault::IoError if volume.join("intact").exists() => {
            fs::rename(volume.join("intact"), volume.join(DATABASE)).unwrap()
        }
        Fault::IoError => fs::remove_file(volume.join("quorate.json")).unwrap(),
        Fault::FullDisk | Fault::ReadOnlyDisk => assert!(mount("remount,rw,size=400m", volume)),
        _ => {}
    }
}
