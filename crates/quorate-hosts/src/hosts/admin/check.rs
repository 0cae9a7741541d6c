//! What is tried through the agents before a host gets a member: that they answer, and that etcd's ports are free and open.

use std::{net::SocketAddr, time::Duration};

use futures::future::join_all;
use quorate_api::manifest::hosts::HostSpec;
use tokio::time::{Instant, sleep};

use super::{Admin, POLL_INTERVAL, all, install::Installation};
use crate::hosts::{
    error::{HostsError, Result},
    protocol::{HostReport, PORT, Request},
    register::{HostEntry, PORTS, Register},
};

/// How long an agent takes to start, or to notice another authority.
const AGENT_TIMEOUT: Duration = Duration::from_secs(8);

impl Installation {
    /// The hosts with their agents. One that the register has stays as it is there while it is off.
    ///
    /// # Errors
    /// Those whose agents do not answer.
    pub async fn entries(&self, register: Option<&Register>) -> Result<Vec<HostEntry>> {
        let entry = async |host: &HostSpec| {
            let known =
                register.and_then(|all| all.hosts.iter().find(|one| one.spec.address == host.address));
            match known.filter(|_| !self.has_reached(host)) {
                Some(known) => Ok(HostEntry { spec: host.clone(), ..known.clone() }),
                None => self.admin.await_agent(host).await,
            }
        };
        let entries = all(join_all(self.named().map(entry)).await)?;
        for (index, host) in entries.iter().enumerate() {
            if let Some(twin) = entries.iter().take(index).find(|one| one.agent == host.agent) {
                let (one, other) = (&twin.spec.name, &host.spec.name);
                return Err(HostsError::Refused(format!(
                    "{one} and {other} are one host, or copies of one disk"
                )));
            }
        }
        Ok(entries)
    }
}

impl Admin {
    pub(super) async fn entry(&self, host: &HostSpec) -> Result<HostEntry> {
        let HostReport { agent, .. } = self.agents.ask(host, &Request::Report).await?;
        Ok(HostEntry { spec: host.clone(), agent, leaving: false })
    }

    pub(super) async fn await_agent(&self, host: &HostSpec) -> Result<HostEntry> {
        let deadline = Instant::now() + AGENT_TIMEOUT;
        loop {
            match self.entry(host).await {
                Ok(entry) => return Ok(entry),
                Err(_) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
                Err(error) => {
                    return Err(HostsError::Failed(format!(
                        "{error}; open port {PORT} for this machine and all hosts, or read the agent's log (`journalctl -u quorate`, \
                         without systemd /var/log/quorate.log)"
                    )));
                }
            }
        }
    }

    /// Tries each port between the hosts that are `new` and all that answer, both ways.
    ///
    /// # Errors
    /// The ports that are closed, and those that another program has on a new host without a member.
    pub async fn check_ports(&self, register: &Register, new: &[HostEntry]) -> Result<()> {
        let others =
            register.hosts.iter().filter(|host| new.iter().all(|one| one.spec.name != host.spec.name));
        let hosts: Vec<_> = new.iter().chain(others).collect();
        let listen = async |on| {
            let request = Request::Listen(on);
            join_all(hosts.iter().map(|host| self.agents.ask::<Vec<u16>>(&host.spec, &request))).await
        };
        let (mut listening, mut found) = (Vec::new(), Vec::new());
        for (host, taken) in hosts.iter().zip(listen(true).await) {
            listening.extend(taken.is_ok().then_some(*host));
            // A host that was wiped may still run the etcd of its former agent.
            let has_member =
                register.host(&host.spec.name).is_ok_and(|known| register.member_on(known).is_some());
            if new.contains(host) && !has_member {
                found.push(taken.and_then(|taken| refuse_taken(&host.spec.name, &taken)));
            }
        }
        let pairs = listening.iter().flat_map(|from| listening.iter().map(move |to| (*from, *to)));
        let pairs = pairs.filter(|(from, to)| from != to && (new.contains(from) || new.contains(to)));
        found.extend(join_all(pairs.map(|(from, to)| self.dial(&from.spec, &to.spec))).await);
        listen(false).await;
        all(found).map(drop)
    }

    async fn dial(&self, from: &HostSpec, to: &HostSpec) -> Result<()> {
        let sockets =
            PORTS.all().into_iter().chain([PORT]).map(|port| SocketAddr::new(to.address, port)).collect();
        let closed: Vec<SocketAddr> = self.agents.ask(from, &Request::Dial(sockets)).await?;
        if closed.is_empty() {
            return Ok(());
        }
        let closed: Vec<_> = closed.iter().map(|socket| socket.port().to_string()).collect();
        Err(HostsError::Failed(format!(
            "{} does not reach port {} of {} ({}): open it in the firewall",
            from.name,
            closed.join(", "),
            to.name,
            to.address
        )))
    }
}

fn refuse_taken(name: &str, taken: &[u16]) -> Result<()> {
    let Some(port) = taken.first() else { return Ok(()) };
    Err(HostsError::Failed(format!(
        "port {port} of {name} is taken by another program (`ss -ltnp 'sport = :{port}'` there names it): stop that, or take in \
         an etcd that was started by hand with spec.bootstrap.adopt: true"
    )))
}
