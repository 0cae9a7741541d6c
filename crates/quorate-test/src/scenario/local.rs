//! How the scenario operates a cluster in local mode.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use quorate_plan::status::{ClusterStatus, MemberStatus};

use super::{
    Platform, USER,
    client::{Endpoint, Files, read_files},
    observer::{CLIENT_AND_PEER_OFFSETS, Network},
};
use crate::up::{Up, read_status};

/// Each member takes the next block of ten ports, and no scenario creates more members than this.
const PORT_BLOCKS: u16 = 29;

/// The ports that the test has reserved on the loopback address.
struct Loopback {
    dir: PathBuf,
    first_port: u16,
}

impl Network for Loopback {
    fn ports(&self) -> Vec<SocketAddr> {
        let blocks = (0..PORT_BLOCKS).map(|block| self.first_port + 10 * block);
        let ports = blocks.flat_map(|first| CLIENT_AND_PEER_OFFSETS.map(|offset| first + offset));
        ports.map(|port| (Ipv4Addr::LOCALHOST, port).into()).collect()
    }

    fn endpoints(&self, _: &str) -> Vec<Endpoint> {
        let members = read_status(&self.dir).members.into_iter();
        members
            .map(|member| Endpoint { url: member.client_url, server_name: None })
            .collect()
    }
}

impl Platform for Up {
    fn create(&mut self, fields: &[&str]) {
        self.apply(&fields.join(", "), "");
        self.run();
    }

    fn change_spec(&mut self, fields: &[&str], _: Option<&str>) {
        self.apply(&fields.join(", "), "");
    }

    fn add_user(&mut self, fields: &[&str], manifest: &str) {
        self.apply(&fields.join(", "), manifest);
    }

    fn program(&self) -> PathBuf {
        self.quorate.clone()
    }

    fn flags(&self, command: &str) -> Vec<String> {
        let store = self.dir().with_file_name("store");
        let mut flags = vec![format!("--dir={}", self.dir().display())];
        match command {
            "backup" => flags.push(format!("--to={}", store.display())),
            "restore" => flags.push(format!("--from={}", store.display())),
            _ => {}
        }
        if ["restore", "recover"].contains(&command) {
            flags.extend([format!("--etcd={}", self.binary.path.display()), format!("--port={}", self.port)]);
        }

        flags
    }

    fn published_status(&self) -> Option<ClusterStatus> {
        quorate_util::files::read_yaml(&self.dir().join("status.yaml")).unwrap()
    }

    fn admin_files(&self) -> Files {
        read_files(&self.dir(), &["tls", "login"])
    }

    fn user_files(&self) -> Files {
        read_files(&self.dir().join("users"), &[USER])
    }

    fn network(&self) -> Option<Box<dyn Network>> {
        Some(Box::new(Loopback { dir: self.dir(), first_port: self.port }))
    }

    fn process(&self, member: &MemberStatus) -> String {
        self.member_pid(&member.name).expect("the member runs").to_string()
    }

    fn has_storage(&self, member: &MemberStatus) -> bool {
        self.member_dir(&member.name).exists()
    }

    fn lose(&mut self, members: &[&MemberStatus]) {
        let output = super::command(&*self, &["down"]);
        assert!(output.status.success(), "{}", super::printed(&output));
        assert_eq!(self.join(), Some(0));

        for member in members {
            self.delete_data(&member.name);
        }
    }

    fn after_recovery(&mut self, _: &MemberStatus, _: &str) {
        self.run();
    }

    fn logs(&self) -> String {
        self.log()
    }

    fn diagnostics(&self) -> String {
        format!("output of `up`:\n{}", self.log())
    }
}
