//! Preflight checks before a host gets a member: the agents must respond, and etcd's ports must be free and
//! reachable.

use std::time::Duration;

use futures::future::join_all;
use quorate_api::manifest::hosts::HostSpec;
use tokio::time::{Instant, sleep};

use super::{Admin, POLL_INTERVAL, collect_results, install::Installation};
use crate::{
    error::{HostsError, Result},
    hosts::{
        client::CallError,
        protocol::{Identity, Request},
        stored_state::{HostEntry, StoredState, agent_port, ports},
    },
};

/// How long to wait for an agent to start or to load a new agent CA.
const AGENT_TIMEOUT: Duration = Duration::from_secs(8);
/// The delays before a failed port test is repeated. A member that restarts closes its ports for a moment.
const PORT_RETRY_DELAYS: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(2)];

impl Installation {
    /// Returns each host with the ID of its agent. A host that is in the cluster state but unreachable over
    /// SSH keeps its recorded agent ID.
    ///
    /// # Errors
    /// Returns an error if an agent does not respond, or if two hosts have the same agent ID.
    pub async fn entries(&self, state: Option<&StoredState>) -> Result<Vec<HostEntry>> {
        let entries = collect_results(join_all(self.named().map(|host| self.entry(state, host))).await)?;

        for (index, host) in entries.iter().enumerate() {
            if let Some(duplicate) = entries.iter().take(index).find(|other| other.agent == host.agent) {
                let first = &duplicate.spec.name;
                let second = &host.spec.name;
                return Err(HostsError::Refused(format!(
                    "{first} and {second} have the same agent ID: they are the same host, or their disks \
                     are clones"
                )));
            }
        }

        Ok(entries)
    }

    async fn entry(&self, state: Option<&StoredState>, host: &HostSpec) -> Result<HostEntry> {
        let known = state.and_then(|state| state.hosts.iter().find(|other| other.spec.host() == host.host()));
        if let Some(known) = known
            && !self.has_reached(host)
        {
            return Ok(HostEntry { spec: host.clone(), ..known.clone() });
        }

        self.admin.await_agent(host).await
    }
}

impl Admin {
    /// Identifies the agent of a host, even if it is too old.
    pub(super) async fn entry(&self, host: &HostSpec) -> Result<HostEntry> {
        let Identity { agent, .. } = self.agents.request(host, &Request::Report).await?;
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
                        "{error}; open port {} to this machine and all hosts, or check the agent's log \
                         (`journalctl -u quorate`, or /var/log/quorate.log without systemd)",
                        agent_port(host.port)
                    )));
                }
            }
        }
    }

    /// Checks that no agent that responds is too old. As the leader, it would drop parts of the cluster state.
    pub(crate) async fn check_agents(&self, hosts: impl IntoIterator<Item = &HostEntry>) -> Result<()> {
        let checks = hosts.into_iter().map(|host| self.check_agent(&host.spec));
        let refusals = join_all(checks).await.into_iter().filter_map(Result::err);

        let lines: Vec<_> = refusals.map(|refusal| refusal.to_string()).collect();
        if lines.is_empty() {
            Ok(())
        } else {
            Err(HostsError::Refused(lines.join("\n")))
        }
    }

    /// Checks that the agent of a host is not too old. An agent that does not respond passes.
    ///
    /// # Errors
    /// Returns a refusal that says how to upgrade the agent.
    pub async fn check_agent(&self, host: &HostSpec) -> Result<()> {
        match self.agents.call_for_report(host, &Request::Report).await {
            Err(error @ CallError::TooOld { .. }) => Err(HostsError::Refused(error.to_string())),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Tests every port in both directions between the `new` hosts and all hosts that respond.
    ///
    /// # Errors
    /// Returns an error that lists the unreachable ports, and the ports that are already in use on a new host
    /// without a member.
    pub async fn check_ports(&self, state: &StoredState, new: &[HostEntry]) -> Result<()> {
        let others = state
            .hosts
            .iter()
            .filter(|host| new.iter().all(|other| other.spec.name != host.spec.name));
        let hosts: Vec<_> = new.iter().chain(others).collect();

        self.check_agents(hosts.iter().copied()).await?;
        for host in new {
            self.check_not_cloned(state, host).await?;
        }

        for delay in PORT_RETRY_DELAYS {
            if self.test_ports(state, &hosts, new).await.is_ok() {
                return Ok(());
            }
            sleep(delay).await;
        }
        self.test_ports(state, &hosts, new).await
    }

    /// Refuses the new address of a host while another machine with the same disk responds at the recorded address.
    async fn check_not_cloned(&self, state: &StoredState, new: &HostEntry) -> Result<()> {
        let Some(old) = state.host_of(&new.agent).filter(|old| old.spec.host() != new.spec.host()) else {
            return Ok(());
        };

        let report = |host| self.agents.request_report(host, &Request::Report);
        match tokio::join!(report(old), report(new)) {
            (Ok((original, _)), Ok((other, _))) if original.instance != other.instance => {
                Err(HostsError::Refused(format!(
                    "the machine at {0} is a clone of {1}, which still responds at {2}: run \
                 `quorate host uninstall clone={0} --wipe`, and add the machine under a new name",
                    new.spec.host(),
                    old.spec.name,
                    old.spec.host()
                )))
            }
            _ => Ok(()),
        }
    }

    /// Checks that a host reaches the manually started members on the other hosts at their peer URLs.
    async fn dial_manual_members(&self, state: &StoredState, from: &HostEntry) -> Result<()> {
        let others = state.members.iter().filter(|member| member.agent != from.agent);
        for url in others.filter_map(|member| member.manual_peer_url.as_ref()) {
            let socket = url.split('/').nth(2).map(str::to_owned);
            let request = Request::Dial(Vec::from_iter(socket));
            let closed: Vec<String> = self.agents.request(&from.spec, &request).await?;
            if !closed.is_empty() {
                return Err(HostsError::Failed(format!(
                    "{} cannot connect to the peer URL {url}: check the member's --listen-peer-urls and the firewall",
                    from.spec.name
                )));
            }
        }
        Ok(())
    }

    async fn test_ports(&self, state: &StoredState, hosts: &[&HostEntry], new: &[HostEntry]) -> Result<()> {
        let listen = async |on| {
            let request = Request::Listen(on);
            join_all(hosts.iter().map(|host| self.agents.request::<Vec<u16>>(&host.spec, &request))).await
        };

        let mut listening = Vec::new();
        let mut results = Vec::new();
        for (host, taken) in hosts.iter().zip(listen(true).await) {
            if taken.is_ok() {
                listening.push(*host);
            }

            // A wiped host may still run the etcd process that its previous agent started.
            let has_member = state.host(&host.spec.name).is_ok_and(|known| state.member_on(known).is_some());
            if new.contains(host) && !has_member {
                results.push(taken.and_then(|taken| reject_used_ports(&host.spec.name, &taken)));
            }
        }

        let pairs = listening
            .iter()
            .flat_map(|from| listening.iter().map(move |to| (*from, *to)))
            .filter(|(from, to)| from != to && (new.contains(from) || new.contains(to)));
        results.extend(join_all(pairs.map(|(from, to)| self.dial(&from.spec, &to.spec))).await);
        listen(false).await;

        // Once the adoption has begun, a new host may be needed to replace a member that is down.
        if state.stamp.term == 0 {
            results.extend(join_all(new.iter().map(|from| self.dial_manual_members(state, from))).await);
        }

        collect_results(results).map(drop)
    }

    async fn dial(&self, from: &HostSpec, to: &HostSpec) -> Result<()> {
        let all_ports = ports(to.port).all().into_iter().chain([agent_port(to.port)]);
        let sockets = all_ports.map(|port| to.socket(port)).collect();
        let closed: Vec<String> = self.agents.request(from, &Request::Dial(sockets)).await?;
        if closed.is_empty() {
            return Ok(());
        }

        let closed: Vec<_> = closed.iter().filter_map(|socket| socket.rsplit(':').next()).collect();
        Err(HostsError::Failed(format!(
            "{} cannot connect to port {} on {} ({}): allow the connection in the firewall{}",
            from.name,
            closed.join(", "),
            to.name,
            to.host(),
            if to.dns_name.is_some() {
                ", and check that the name resolves on that host"
            } else {
                ""
            }
        )))
    }
}

fn reject_used_ports(name: &str, taken: &[u16]) -> Result<()> {
    let Some(port) = taken.first() else {
        return Ok(());
    };
    Err(HostsError::Failed(format!(
        "port {port} on {name} is already in use: stop the process that uses it (run \
         `ss -ltnp 'sport = :{port}'` on the host), choose another port in the EtcdHosts document, or set \
         spec.bootstrap.adopt: true to adopt a manually started etcd"
    )))
}
