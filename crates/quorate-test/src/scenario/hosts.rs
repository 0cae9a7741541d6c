//! How the scenario operates a cluster on hosts: from a workstation, without root.

use std::{
    fs,
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    process::Output,
};

use quorate_api::manifest::hosts::DEFAULT_PORT;
use quorate_plan::status::{ClusterStatus, MemberStatus};
use quorate_standalone::hosts::{admin::Admin, host_dir::HostDir};

use super::{
    Platform, USER,
    client::{Endpoint, Files, read_files},
    observer::{CLIENT_AND_PEER_OFFSETS, Network},
};
use crate::{
    etcd::wait_until,
    hosts::{Hosts, MEMBERS, assert_refused, etcds, number},
    in_process::runtime,
    workstation,
};

pub const HOSTS: usize = 5;

/// The addresses of all hosts, with a member or without.
struct Addresses(Vec<IpAddr>);

impl Network for Addresses {
    fn ports(&self) -> Vec<SocketAddr> {
        let ports = CLIENT_AND_PEER_OFFSETS.map(|offset| DEFAULT_PORT + offset);
        self.0
            .iter()
            .flat_map(|address| ports.map(|port| SocketAddr::new(*address, port)))
            .collect()
    }

    fn endpoints(&self, scheme: &str) -> Vec<Endpoint> {
        let urls = self.0.iter().map(|address| format!("{scheme}://{address}:{DEFAULT_PORT}"));
        urls.map(|url| Endpoint { url, server_name: None }).collect()
    }
}

impl Platform for Hosts {
    fn create(&mut self, fields: &[&str]) {
        up(self, fields, "");
    }

    fn change_spec(&mut self, fields: &[&str], error: Option<&str>) {
        match error {
            Some(error) => assert_refused(&try_up(self, fields, ""), 1, error),
            None => up(self, fields, ""),
        }
    }

    fn add_user(&mut self, fields: &[&str], manifest: &str) {
        up(self, fields, manifest);
    }

    fn program(&self) -> PathBuf {
        workstation::wrap(&self.quorate, self.temp_dir.path(), self.temp_dir.path())
    }

    fn flags(&self, command: &str) -> Vec<String> {
        let store = self.temp_dir.path().join("store");
        let mut flags = vec![format!("--dir={}", self.dir().display())];
        match command {
            "backup" => flags.push(format!("--to={}", store.display())),
            "restore" => flags.push(format!("--from={}", store.display())),
            _ => {}
        }
        flags
    }

    fn published_status(&self) -> Option<ClusterStatus> {
        runtime().block_on(async {
            let admin = Admin::open(HostDir::at(&self.dir())?).ok()?;
            let survey = admin.survey().await.ok()?;
            survey.leader.ok().map(|(_, status)| status)
        })
    }

    fn admin_files(&self) -> Files {
        read_files(&self.dir(), &["tls", "login"])
    }

    fn user_files(&self) -> Files {
        read_files(&self.dir().join("users"), &[USER])
    }

    fn network(&self) -> Option<Box<dyn Network>> {
        let addresses = (1..=HOSTS).map(|host| self.address(host).parse().unwrap());
        Some(Box::new(Addresses(addresses.collect())))
    }

    fn process(&self, member: &MemberStatus) -> String {
        self.sh(number(&member.node), &format!("sed -n 's/^pid: //p' {MEMBERS}/{}/pid", member.name))
    }

    fn has_storage(&self, member: &MemberStatus) -> bool {
        self.sh(number(&member.node), &format!("ls {MEMBERS}")).contains(&member.name)
    }

    fn lose(&mut self, members: &[&MemberStatus]) {
        let lost: Vec<_> = members
            .iter()
            .map(|member| (number(&member.node), &member.name, self.process(member)))
            .collect();

        // Suspend all of them first. Otherwise the first could be replaced while the quorum still exists.
        for (host, _, pid) in &lost {
            self.sh(*host, &format!("kill -STOP {pid}"));
        }
        for (host, name, pid) in &lost {
            // The agent may be quicker to kill a member that has no data.
            self.sh(*host, &format!("rm -r {MEMBERS}/{name}/data; kill -KILL {pid} || true"));
        }

        wait_until("the outage is noticed", || {
            self.leader_status().is_none_or(|(_, status)| !status.is("Available"))
        });
    }

    fn after_recovery(&mut self, survivor: &MemberStatus, _: &str) {
        let retained = format!("[ -f {MEMBERS}/.removed/{}/data/member/snap/db ]", survivor.name);
        self.wait_on(number(&survivor.node), &retained);
    }

    fn reboot_machine(&self, member: &MemberStatus) {
        let run = |arguments: &[&str]| {
            let output = super::command(self, arguments);
            if output.status.success() {
                Ok(())
            } else {
                Err(super::printed(&output))
            }
        };

        // A drain is refused while a member misses a response.
        super::eventually("the drain", || run(&["host", "drain", &member.node]));
        self.switch("off", &[number(&member.node)]);
        self.switch("on", &[number(&member.node)]);
        super::eventually("the end of the drain", || run(&["host", "undrain", &member.node, "--wait"]));
    }

    fn logs(&self) -> String {
        let log = |host| self.sh(host, &format!("sed 's/^/host{host} /' /var/log/quorate.log"));
        Vec::from_iter((1..=HOSTS).map(log)).join("\n")
    }

    fn diagnostics(&self) -> String {
        // The hosts print the logs of their agents when they are dropped.
        format!("{:?}", self.command(&["host", "list"]))
    }
}

fn up(hosts: &Hosts, fields: &[&str], extra_documents: &str) {
    assert!(try_up(hosts, fields, extra_documents).status.success(), "`quorate up` failed");
}

/// Runs `quorate up` with a manifest that ends with the documents in `extra_documents`.
fn try_up(hosts: &Hosts, fields: &[&str], extra_documents: &str) -> Output {
    let manifest = hosts.manifest(&format!("size: 3, {}", fields.join(", ")), HOSTS);
    fs::write(&manifest, fs::read_to_string(&manifest).unwrap() + extra_documents).unwrap();

    let output = super::command(hosts, &["up", "-f", &manifest, "--etcd", &etcds(), "--timeout", "180"]);
    println!("$ quorate up\n{output:?}");
    output
}
