//! Keeps a clone of a host from acting as that host.
//!
//! A clone has the agent ID, the keys and the data of the original, so its member would vote and acknowledge writes in
//! the original's name. Only the address tells them apart. An address that is no local IP address, such as a DNS name or
//! one behind NAT, is confirmed by any request that was sent to it and arrived here. Agents send each other requests
//! all the time, also without a quorum.

use std::{cell::RefCell, collections::BTreeSet};

use quorate_api::manifest::hosts::HostSpec;

use super::Agent;
use crate::{
    error::{HostsError, Result},
    hosts::stored_state::{StoredState, agent_port},
    supervisor::addresses,
};

/// Each `HOST:PORT` that is known to lead to this process.
#[derive(Debug, Default)]
pub(super) struct Confirmed(RefCell<BTreeSet<String>>);

impl Confirmed {
    /// Returns whether the socket is new.
    pub(crate) fn add(&self, socket: &str) -> bool {
        self.0.borrow_mut().insert(socket.to_ascii_lowercase())
    }

    fn includes(&self, host: &HostSpec) -> bool {
        let socket = host.socket(agent_port(host.port)).to_ascii_lowercase();
        self.0.borrow().contains(&socket) || addresses::on_this_host().contains(&host.address)
    }
}

impl Agent {
    /// Checks that this machine is at the address that the cluster state has for its agent.
    pub(super) fn check_address(&self, state: &StoredState) -> Result<()> {
        let Some(host) = state.host_of(&self.id()) else {
            return Ok(());
        };

        // Without other members, nobody counts a vote, and nobody may be there to confirm the address.
        let is_alone = state.members.iter().all(|member| member.agent == host.agent);
        if is_alone || self.confirmed.includes(&host.spec) {
            return Ok(());
        }

        let name = &host.spec.name;
        let address = host.spec.host();
        Err(HostsError::Failed(format!(
            "this machine has the disk of {name}, but has not been reached at its address {address}, so it starts no \
             member; if the address of {name} has changed, run `quorate host add {name}=ADDRESS`, which also detects a \
             clone"
        )))
    }
}
