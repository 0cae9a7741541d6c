//! How the isolation tests operate a cluster in local mode.

use std::fs;

use quorate_plan::status::MemberStatus;
use rustix::process::{Pid, Signal, kill_process};

use super::{Isolated, STORE_DOWN, scrape};
use crate::{etcd::wait_until, up::Up};

pub fn metrics_address(up: &Up) -> String {
    format!("127.0.0.1:{}", up.port + 290)
}

pub fn start(up: &mut Up) {
    up.kill();
    // The status of the previous process would pass for a current one.
    let _ = fs::remove_file(up.dir().join("status.yaml"));
    up.run_with(&["--http", &metrics_address(up)]);
}

impl Isolated for Up {
    fn prepare(&mut self) -> String {
        self.environment
            .extend(STORE_DOWN.map(|(name, value)| (name.into(), value.into())));
        format!("{{url: '{}'}}", self.dir().with_file_name("store").display())
    }

    fn store_password(&mut self, password: &str) -> String {
        let file = self.dir().with_file_name("password");
        quorate_util::files::write(&file, password).unwrap();
        format!("{{file: '{}'}}", file.display())
    }

    fn edit(&mut self, fields: &[&str], users: &str) {
        self.apply(&fields.join(", "), users);
        if !self.dir().join("record.yaml").exists() {
            start(self);
        }
    }

    fn reboot(&mut self, members: &[&MemberStatus]) {
        let pids: Vec<_> = members.iter().map(|member| self.member_pid(&member.name).unwrap()).collect();
        let is_whole_machine = members.len() > 1;

        if is_whole_machine {
            self.kill();
        }
        for member in members {
            self.signal_member(&member.name, Signal::KILL);
        }
        wait_until("the members have exited", || self.processes().iter().all(|pid| !pids.contains(pid)));

        if is_whole_machine {
            start(self);
        }
    }

    fn wipe(&mut self, member: &MemberStatus) {
        let pid = Pid::from_raw(self.member_pid(&member.name).unwrap()).unwrap();
        kill_process(pid, Signal::STOP).unwrap();
        self.delete_data(&member.name);
        // `up` may be quicker to kill a member that has no data.
        let _ = kill_process(pid, Signal::KILL);
    }

    fn metrics(&self) -> Option<String> {
        scrape(&metrics_address(self))
    }
}
