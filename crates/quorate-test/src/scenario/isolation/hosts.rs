//! How the isolation tests operate a cluster on hosts.

use std::fs;

use quorate_plan::status::MemberStatus;

use super::{Isolated, STORE_DOWN, scrape};
use crate::{
    hosts::{Hosts, MEMBERS, assert_refused, number},
    scenario::Platform,
};

pub const HOSTS: [usize; 3] = [1, 2, 3];

/// Adds a variable to the agents' environment.
pub fn set(hosts: &Hosts, (name, value): (&str, &str)) {
    for host in HOSTS {
        hosts.sh(host, &format!("echo {name}={value} >>/etc/default/quorate"));
    }
}

pub fn manifest(hosts: &Hosts, fields: &[&str], users: &str) -> String {
    hosts.edited_manifest(&format!("size: 3, {}", fields.join(", ")), HOSTS.len(), |text| text + users)
}

impl Isolated for Hosts {
    fn prepare(&mut self) -> String {
        for variable in STORE_DOWN {
            set(self, variable);
        }
        set(self, ("QUORATE_HTTP", "0.0.0.0:9180"));

        "{url: /var/share/store}".into()
    }

    fn store_password(&mut self, password: &str) -> String {
        let file = self.temp_dir.path().join("password");
        fs::write(&file, password).unwrap();
        format!("{{file: '{}'}}", file.display())
    }

    fn edit(&mut self, fields: &[&str], users: &str) {
        let output = self.apply(&manifest(self, fields, users), &[]);
        // The agents apply the rest of a manifest with an unusable schedule or password.
        if !output.status.success() {
            assert_refused(&output, 1, "the change is not in effect");
        }
    }

    fn reboot(&mut self, members: &[&MemberStatus]) {
        let hosts: Vec<_> = members.iter().map(|member| number(&member.node)).collect();
        self.switch("off", &hosts);
        self.switch("on", &hosts);
    }

    /// Includes the start time, because etcd often has the same PID after a reboot.
    fn run_id(&self, member: &MemberStatus) -> String {
        self.sh(number(&member.node), &format!("cut -d' ' -f1,22 /proc/{}/stat", self.process(member)))
    }

    fn wipe(&mut self, member: &MemberStatus) {
        let pid = self.process(member);
        let name = &member.name;

        // The agent may be quicker to kill a member that has no data.
        let script = format!("kill -STOP {pid}; rm -r {MEMBERS}/{name}/data; kill -KILL {pid} || true");
        self.sh(number(&member.node), &script);
    }

    fn metrics(&self) -> Option<String> {
        scrape(&format!("{}:9180", self.address(self.leading_agent())))
    }
}
