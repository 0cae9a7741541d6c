//! Other data for a cluster over hosts. It needs no engine: there may be no quorum to elect one.
//!
//! One host makes the data of a first member beside what it has. Then it gets a register of the cluster's next life, which outranks
//! all others and lists that member alone: each host that hears of it sets its old member aside.

use std::path::Path;

use jiff::Timestamp;
use quorate_backup::{OnProgress, Restored};
use quorate_plan::{
    Admission, ClusterState, MemberName, Peer, Recipe, Side, Transport,
    transport::{Channel, Listen},
};
use quorate_util::files::FileError;
use tokio::io::AsyncReadExt;

use super::Admin;
use crate::{
    hosts::{
        error::{HostsError, Result},
        observe::desired,
        protocol::{BODY_LIMIT, Request, SeedOrder},
        register::{HostEntry, MemberEntry, Replica, Stamp},
    },
    process::state::Restore,
};

/// How many names are passed over: the former life may give out some more until it hears of this one.
const NAMES_AHEAD: u64 = 1000;

impl Admin {
    /// Takes the agents of hosts that were wiped and installed again in the place of those that are gone.
    pub async fn renew_agents(&self, replica: &mut Replica) {
        let hosts = &mut replica.register.hosts;
        for found in futures::future::join_all(hosts.iter().map(|host| self.entry(&host.spec)))
            .await
            .into_iter()
            .flatten()
        {
            if hosts.iter().all(|host| host.agent != found.agent) {
                hosts
                    .iter_mut()
                    .filter(|host| host.spec == found.spec)
                    .for_each(|host| host.agent = found.agent.clone());
            }
        }
    }

    /// Sends a snapshot to a host, and gives that host.
    ///
    /// # Errors
    /// When there is none, or it does not take the file.
    pub async fn send(
        &self,
        replica: &Replica,
        path: &Path,
        on_progress: OnProgress<'_>,
    ) -> Result<HostEntry> {
        let host = self.receiver(replica).await?;
        let failed = |error| FileError::io("reading", path, error);
        let mut file = tokio::fs::File::open(path).await.map_err(failed)?;
        let size = file.metadata().await.map_err(failed)?.len();
        for offset in (0..size).step_by(BODY_LIMIT) {
            on_progress("sending", offset, size);
            let mut part = Vec::with_capacity(BODY_LIMIT);
            (&mut file).take(BODY_LIMIT as u64).read_to_end(&mut part).await.map_err(failed)?;
            self.agents.send(&host.spec, offset, part).await?;
        }
        Ok(host.clone())
    }

    /// One that is well; else one that answers, since all disks may be new.
    async fn receiver<'r>(&self, replica: &'r Replica) -> Result<&'r HostEntry> {
        let mut hosts = self.glance(replica).await?.hosts;
        hosts.sort_by_key(|host| host.trouble.is_some());
        for seen in hosts.iter().filter(|host| !host.leaving) {
            let host = replica.register.host(&seen.name)?;
            if self.answers(host).await {
                return Ok(host);
            }
        }
        Err(HostsError::Failed("no host can take the data: see `quorate host list`".into()))
    }

    /// Has a host make a snapshot of what its member has, and gives the revision.
    ///
    /// # Errors
    /// When that data can't be used.
    pub async fn salvage(&self, host: &HostEntry, member: &MemberName) -> Result<i64> {
        self.agents.ask(&host.spec, &Request::Salvage(member.clone())).await
    }

    /// Has a host make a first member from the snapshot that it has, and gives the register for [`Self::found`]. Revisions begin
    /// beyond `seen`, and `notes` say where the data is from.
    ///
    /// # Errors
    /// When etcd does not take the data.
    pub async fn seed(
        &self,
        mut replica: Replica,
        host: &HostEntry,
        seen: Option<i64>,
        notes: Vec<(String, String)>,
    ) -> Result<(Replica, Restored)> {
        if replica.register.takes_in() {
            let why = "members that were started by hand would go on beside the new ones: stop them, `quorate down --wipe`, and restore with -f";
            return Err(HostsError::Refused(why.into()));
        }
        let recipe = first_recipe(&mut replica)?;
        let register = &mut replica.register;
        let serial = register.cluster.record.serial + NAMES_AHEAD;
        let name = MemberName::nth(&register.cluster.name, &register.cluster.uid, serial);
        register.members.clear();
        register.reserve(
            MemberEntry::new(name.clone(), host.agent.clone(), recipe.clone(), Timestamp::now()),
            serial,
            host.spec.address,
        );
        // A host that was to leave may have the only data, and has to run the engine then.
        register.hosts.iter_mut().for_each(|one| one.leaving &= one.agent != host.agent);
        register.drop_left_hosts();
        let order = SeedOrder {
            version: recipe.version,
            peer_url: register.ports(host.spec.address).endpoint(&recipe.transport).peer_url,
            token: format!("{}-{name}", register.cluster.uid),
            // The term is a revision too.
            seen: seen
                .max(register.cluster.restored.as_ref().map(|one| one.revision))
                .max(Some(register.stamp.term)),
            name,
        };
        let mut restored: Restored = self.agents.ask(&host.spec, &Request::Seed(order.clone())).await?;
        restored.notes.splice(..0, notes);
        let member = register.member_mut(&order.name)?;
        member.started = true;
        member.admission = Some(Admission {
            state: ClusterState::New,
            initial_cluster: vec![Peer { name: order.name.0, url: order.peer_url }],
            token: order.token,
            id: Some(restored.member_id),
        });
        register.stamp = Stamp { life: register.stamp.life + 1, ..Stamp::default() };
        register.cluster.record.cluster_id = Some(restored.cluster_id);
        register.cluster.restored =
            Some(Restore { revision: restored.revision, message: restored.message() });
        Ok((replica, restored))
    }
}

/// What the spec says, at once. A cluster keeps its authorities, so that its clients keep their certificates.
fn first_recipe(replica: &mut Replica) -> Result<Recipe> {
    let desired = desired(&replica.register, &[])?;
    let mut transport = Transport::default();
    for side in Side::ALL.into_iter().filter(|side| desired.tls.get(*side).under_tls()) {
        if replica.register.authorities.get(side).is_empty() {
            replica.add_authority(side, Timestamp::now())?;
        }
        let listen =
            if side == Side::Client && desired.client_plaintext { Listen::Both } else { Listen::Tls };
        *transport.get_mut(side) = Channel { listen, trust: replica.authorities(side).observed().trusted() };
    }
    Ok(Recipe { version: desired.version, options: desired.options, transport })
}
