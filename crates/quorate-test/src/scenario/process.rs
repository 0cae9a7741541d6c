//! A member's process as this machine sees it, also in a Pod or on a test host.

use std::{fs, path::PathBuf, process::Command};

use quorate_plan::status::MemberStatus;
use rustix::process::{Pid, Signal, kill_process};

use crate::hosts::succeeded;

pub(super) struct Etcd {
    pub(super) pid: i32,
    pub(super) command_line: String,
    data: PathBuf,
}

impl Etcd {
    pub(super) fn for_member(member: &MemberStatus) -> Self {
        Self::find(member).expect("the member runs")
    }

    pub(super) fn find(member: &MemberStatus) -> Option<Self> {
        let name = format!("--name={}\0", member.name);
        fs::read_dir("/proc").unwrap().flatten().find_map(|entry| {
            let command_line = fs::read_to_string(entry.path().join("cmdline")).ok()?;
            if !command_line.contains(&name) || !command_line.contains(&member.peer_url) {
                return None;
            }

            let pid = entry.file_name().to_str()?.parse().ok()?;
            let data = command_line.split('\0').find_map(|flag| flag.strip_prefix("--data-dir=/"))?;
            let data = entry.path().join("root").join(data);
            Some(Self { pid, command_line, data })
        })
    }

    pub(super) fn kill(&self) {
        kill_process(Pid::from_raw(self.pid).unwrap(), Signal::KILL).unwrap();
    }

    /// Resets the connections to the peer port for a few heartbeats.
    pub(super) fn interrupt_streams(&self, port: &str) {
        let script = format!(
            "for _ in $(seq 8); do ss --kill --tcp state established sport = :{port}; sleep 0.03; done"
        );
        let arguments = ["--net", "--target", &self.pid.to_string(), "sh", "-ec", &script];
        succeeded(Command::new("nsenter").args(arguments).output().unwrap());
    }

    pub(super) fn lose_data(&self) {
        let pid = Pid::from_raw(self.pid).unwrap();
        kill_process(pid, Signal::STOP).unwrap();
        let removed = fs::remove_dir_all(self.data.join("member"));
        // Quorate may be quicker to kill a member that has no data.
        let _ = kill_process(pid, Signal::KILL);
        removed.unwrap();
    }
}
