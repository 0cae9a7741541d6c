//! `listen.json`, which tells an agent where to listen.
//!
//! An administrator writes that file over SSH. The cluster state cannot carry these settings, because the agent
//! must be reachable before it can receive the state.

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    ops::RangeInclusive,
};

use quorate_api::manifest::hosts::HostSpec;
use quorate_telemetry::http::wildcard_addresses;
use quorate_util::files::{self, FileError};
use serde::{Deserialize, Serialize};

use super::{
    host_dir::HostDir,
    stored_state::{agent_port, network, ports},
};
use crate::error::Result;

/// The contents of `listen.json`. Without the file, the agent listens on its standard port on all addresses.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ListenFile {
    /// The host's client port, unless it is the standard port.
    pub port: Option<u16>,
    /// The addresses to listen on. An empty set stands for all addresses.
    pub addresses: BTreeSet<IpAddr>,
}

impl ListenFile {
    pub(crate) fn for_host(host: &HostSpec) -> Self {
        Self { port: host.port, addresses: network(host).shared_addresses() }
    }

    pub(crate) fn read(dir: &HostDir) -> Result<Self> {
        let Some(text) = files::read(&dir.listen())? else {
            return Ok(Self::default());
        };

        Ok(serde_json::from_str(&text)
            .map_err(|error| FileError::Invalid(dir.listen(), error.to_string()))?)
    }

    /// Returns the sockets to bind for a port. Each entry lists alternatives, to be tried in order.
    pub(crate) fn sockets(&self, port: u16) -> Vec<Vec<SocketAddr>> {
        if self.addresses.is_empty() {
            return vec![wildcard_addresses(port).to_vec()];
        }

        self.addresses
            .iter()
            .map(|address| vec![SocketAddr::new(*address, port)])
            .collect()
    }
}

impl HostDir {
    /// Returns the ports that the agent of this directory and its member use.
    ///
    /// # Errors
    /// Returns an error if `listen.json` cannot be read.
    pub fn ports(&self) -> Result<RangeInclusive<u16>> {
        let first = ListenFile::read(self)?.port;
        Ok(ports(first).client..=agent_port(first))
    }
}
