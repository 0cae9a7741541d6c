//! The users and roles of a simulated etcd cluster. Roles have no permissions, because the clusters have no EtcdUsers.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;

use crate::messages::{AuthRequest, AuthStatus, Names};

/// A simulated auth store.
#[derive(Default)]
pub struct Auth {
    enabled: bool,
    revision: u64,
    users: BTreeMap<String, Vec<String>>,
    roles: BTreeSet<String>,
    /// The number of requests so far. etcd appends even the reads to its raft log.
    pub requests: u64,
}

impl Auth {
    /// Handles a request to the Auth service. Returns `None` if the method is not simulated.
    pub fn handle(&mut self, method: &str, request: &[u8]) -> Option<Vec<u8>> {
        self.requests += 1;
        let AuthRequest { name, role } = AuthRequest::decode(request).ok()?;
        let list = |names| Some(Names { names }.encode_to_vec());
        match method {
            "AuthStatus" => {
                return Some(AuthStatus { enabled: self.enabled, revision: self.revision }.encode_to_vec());
            }
            "UserList" => return list(self.users.keys().cloned().collect()),
            "UserGet" => return list(self.users.get(&name)?.clone()),
            "RoleList" => return list(self.roles.iter().cloned().collect()),
            "RoleGet" => return Some(Vec::new()),
            "UserAdd" => _ = self.users.insert(name, Vec::new()),
            "RoleAdd" => _ = self.roles.insert(name),
            "UserGrantRole" => self.users.get_mut(&name)?.push(role),
            "AuthEnable" => self.enabled = true,
            _ => return None,
        }
        self.revision += u64::from(method != "AuthEnable");
        Some(Vec::new())
    }
}
