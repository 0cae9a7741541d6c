//! What people ask of a cluster over hosts. The leading agent writes it into the register, and passes do the rest.

use jiff::Timestamp;
use quorate_api::{
    EtcdClusterSpec,
    manifest::{Manifest, UserSpecs, hosts},
};
use quorate_plan::{MemberName, join::JoinRequest};
use serde::{Deserialize, Serialize};

use super::{
    error::{HostsError, Result},
    register::{HostEntry, Register},
};
use crate::process::{backups::BackupsFile, manifest::follow};

/// A change of the register.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Wish {
    /// Another spec, and hosts that are new or changed. Hosts that are not named stay.
    Apply(Option<Box<EtcdClusterSpec>>, Vec<HostEntry>),
    /// These users, and no others.
    Users(UserSpecs),
    /// Another size.
    Scale(i64),
    /// A host goes, once its member has moved to a spare.
    RemoveHost(String),
    /// A host is dead for good: its member is replaced as soon as there is a host for another.
    ForgetHost(String),
    /// A member is replaced.
    Replace(MemberName),
    /// Members are restarted.
    Restart(Vec<MemberName>),
    /// New authorities take over.
    Rotate,
    /// A join ends.
    Join(JoinRequest),
    /// How backups went.
    Backups(BackupsFile),
}

impl Wish {
    /// Changes a register, which is worth nothing if that is refused.
    pub(super) fn apply(self, register: &mut Register, now: Timestamp) -> Result<()> {
        match self {
            Self::Apply(spec, hosts) => {
                hosts.into_iter().try_for_each(|host| put_host(register, host))?;
                let all: Vec<_> = register.hosts.iter().map(|host| host.spec.clone()).collect();
                hosts::check(&all).map_err(HostsError::Refused)?;
                spec.map_or(Ok(()), |spec| accept(register, *spec))?;
            }
            Self::Users(users) => {
                register.cluster.generation += i64::from(users != register.cluster.users);
                register.cluster.users = users;
            }
            Self::Scale(size) => accept(register, EtcdClusterSpec { size, ..register.cluster.spec.clone() })?,
            Self::RemoveHost(name) => {
                leave(register, &name, false)?;
                enough_hosts(register)?;
            }
            Self::ForgetHost(name) => leave(register, &name, true)?,
            Self::Replace(name) => register.member_mut(&name)?.replace = true,
            Self::Restart(names) => {
                for name in names {
                    let member = register.member_mut(&name)?;
                    if member.by_hand.is_some() {
                        return Err(HostsError::Refused(format!(
                            "{name} was started by hand, so no agent can restart it"
                        )));
                    }
                    member.restart = true;
                }
            }
            Self::Rotate => register.rotate = Some(now),
            Self::Join(request) => register.join_request = Some(request),
            Self::Backups(backups) => register.backups = backups,
        }
        register.drop_left_hosts();
        Ok(())
    }
}

fn accept(register: &mut Register, spec: EtcdClusterSpec) -> Result<()> {
    let before = &register.cluster;
    let spec = follow(
        before,
        &Manifest { name: before.name.clone(), namespace: None, spec, users: UserSpecs::new() },
    )
    .map_err(|problems| {
        HostsError::Refused(problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
    })?;
    if register.takes_in() && spec.version != before.spec.version {
        return Err(HostsError::Refused(
            "spec.version: it stays until no member is left that was started by hand".into(),
        ));
    }
    let grows = spec.size > before.spec.size;
    register.cluster.generation += i64::from(spec != before.spec);
    register.cluster.spec = spec;
    if grows { enough_hosts(register) } else { Ok(()) }
}

fn enough_hosts(register: &Register) -> Result<()> {
    let staying = register.hosts.iter().filter(|host| !host.leaving).count();
    hosts::check_size(register.cluster.spec.size, staying).map_err(HostsError::Refused)
}

fn put_host(register: &mut Register, new: HostEntry) -> Result<()> {
    let (name, address) = (&new.spec.name, new.spec.address);
    if let Some(known) = register.host_of(&new.agent).filter(|known| known.spec.name != *name) {
        return Err(HostsError::Refused(format!(
            "the host at {address} is {} already, or a copy of its disk",
            known.spec.name
        )));
    }
    let Some(known) = register.hosts.iter_mut().find(|known| known.spec.name == *name) else {
        register.hosts.push(new);
        return Ok(());
    };
    if known.agent != new.agent {
        if known.spec.address != address {
            return Err(HostsError::Refused(format!(
                "{name} is another host, at {}: give the one at {address} a name of its own",
                known.spec.address
            )));
        }
        // It was wiped. For the plan nothing of its member exists any more, and etcd's entry of it is removed.
        register.members.retain(|one| one.agent != known.agent);
    }
    *known = new;
    Ok(())
}

fn leave(register: &mut Register, name: &str, dead: bool) -> Result<()> {
    if register.cluster.record.cluster_id.is_none() {
        return Err(HostsError::Refused(
            "the cluster has not formed yet: begin anew with `quorate down --wipe`".into(),
        ));
    }
    let agent = register.host(name)?.agent.clone();
    register.hosts.iter_mut().filter(|host| host.agent == agent).for_each(|host| host.leaving = true);
    register.members.iter_mut().filter(|one| one.agent == agent).for_each(|one| one.replace |= dead);
    Ok(())
}
