//! A simulated etcd cluster: a member list and a leader, which the operator's requests modify.

use std::collections::BTreeSet;

use prost::Message;

use crate::{
    auth::Auth,
    messages::{Add, Added, HashKv, Header, Member, Members, Status, Target},
};

/// The revision of every cluster. It is constant because there are no writes.
const REVISION: i64 = 1;
const TERM: u64 = 2;
/// The size of an empty etcd database.
const DATABASE: i64 = 20_480;
/// The hash that every member reports for its empty database.
const HASH: u32 = 0x5eed;

/// An error response: the gRPC status code and etcd's message.
pub struct GrpcError(pub u32, pub &'static str);

const NO_LEADER: GrpcError = GrpcError(14, "etcdserver: no leader");
const NOT_FOUND: GrpcError = GrpcError(5, "etcdserver: member not found");
const NOT_LEADER: GrpcError = GrpcError(9, "etcdserver: not leader");
const NOT_READY: GrpcError =
    GrpcError(9, "etcdserver: can only promote a learner member which is in sync with leader");
const UNKNOWN: GrpcError = GrpcError(12, "unknown call");
const MALFORMED: GrpcError = GrpcError(13, "malformed request");

/// A simulated etcd cluster.
#[derive(Default)]
pub struct Etcd {
    id: u64,
    members: Vec<Member>,
    /// The IDs of the running members.
    running: BTreeSet<u64>,
    leader: u64,
    allocated: u64,
    auth: Auth,
}

impl Etcd {
    /// Starts a bootstrap member and returns its ID. The first member to start sets the initial member list.
    pub fn bootstrap(&mut self, id: u64, name: &str, list: impl Iterator<Item = (String, String)>) -> u64 {
        // The operator may have started over with new members.
        if self.members.iter().all(|member| member.name != name) {
            *self = Self { id, allocated: self.allocated, ..Self::default() };
            for (name, url) in list {
                let member = self.new_member(name, url, false);
                self.members.push(member);
            }
        }
        self.start(|member| member.name == name)
    }

    /// Starts a member that was already added, sets its name, and returns its ID.
    pub fn join(&mut self, name: &str, peer_url: &str) -> u64 {
        if let Some(member) = self
            .members
            .iter_mut()
            .find(|member| member.peer_urls.iter().any(|url| url == peer_url))
        {
            member.name = name.to_owned();
        }
        self.start(|member| member.name == name)
    }

    fn start(&mut self, filter: impl Fn(&Member) -> bool) -> u64 {
        let Some(member) = self.members.iter_mut().find(|member| filter(member)) else {
            return 0;
        };
        member.client_urls = vec!["http://acted:2379".into()];
        let id = member.id;
        self.running.insert(id);
        self.elect();
        id
    }

    /// Marks a member as stopped.
    pub fn stop(&mut self, id: u64) {
        self.running.remove(&id);
        self.elect();
    }

    /// Returns whether a member is in the member list.
    pub fn lists(&self, id: u64) -> bool {
        self.members.iter().any(|member| member.id == id)
    }

    /// Returns whether a member's `/readyz` succeeds.
    pub fn ready(&self, id: u64) -> bool {
        self.leader != 0 && self.running.contains(&id)
    }

    /// Returns the member list that a peer URL serves, which does not require a quorum.
    pub fn peer_members(&self) -> serde_json::Value {
        let member = |member: &Member| {
            serde_json::json!({
                "id": member.id,
                "name": member.name,
                "peerURLs": member.peer_urls,
                "clientURLs": member.client_urls,
                "isLearner": member.learner,
            })
        };
        self.members.iter().map(member).collect()
    }

    /// Returns the metrics of a member, which is connected to all running peers.
    pub fn metrics(&self, id: u64) -> String {
        let peers = self.running.iter().filter(|peer| **peer != id);
        peers
            .map(|peer| format!("etcd_network_active_peers{{Local=\"{id:x}\",Remote=\"{peer:x}\"}} 1\n"))
            .collect()
    }

    /// Updates the leader. A running leader stays in place, and there is no leader without a quorum.
    fn elect(&mut self) {
        let voters = || self.members.iter().filter(|member| !member.learner);
        let up: Vec<_> = voters().map(|voter| voter.id).filter(|id| self.running.contains(id)).collect();
        if up.len() * 2 <= voters().count() {
            self.leader = 0;
        } else if !up.contains(&self.leader) {
            self.leader = up.first().copied().unwrap_or_default();
        }
    }

    fn new_member(&mut self, name: String, url: String, learner: bool) -> Member {
        self.allocated += 1;
        Member { id: self.id ^ self.allocated, name, peer_urls: vec![url], client_urls: Vec::new(), learner }
    }

    /// Handles a gRPC request to the member `own_id`.
    pub fn handle(&mut self, own_id: u64, path: &str, request: &[u8]) -> Result<Vec<u8>, GrpcError> {
        let header =
            Some(Header { cluster_id: self.id, member_id: own_id, revision: REVISION, raft_term: TERM });
        let bare = || Ok(Members { header: header.clone(), members: Vec::new() }.encode_to_vec());
        if path == "/etcdserverpb.Maintenance/Status" {
            let learner = self.members.iter().any(|member| member.id == own_id && member.learner);
            return Ok(Status {
                header,
                version: "3.6.18".into(),
                db_size: DATABASE,
                leader: self.leader,
                raft_index: 10 + self.auth.requests,
                raft_term: TERM,
                raft_applied_index: 10 + self.auth.requests,
                db_size_in_use: DATABASE,
                learner,
            }
            .encode_to_vec());
        }
        if self.leader == 0 {
            return Err(NO_LEADER);
        }
        if let Some(method) = path.strip_prefix("/etcdserverpb.Auth/") {
            return self.auth.handle(method, request).ok_or(UNKNOWN);
        }
        match path {
            "/etcdserverpb.Cluster/MemberList" => {}
            "/etcdserverpb.Maintenance/Alarm" | "/etcdserverpb.Maintenance/Hash" => return bare(),
            "/etcdserverpb.Maintenance/HashKV" => {
                return Ok(HashKv { header, hash: HASH, compact_revision: -1 }.encode_to_vec());
            }
            "/etcdserverpb.Maintenance/MoveLeader" if own_id == self.leader => {
                let to = target(request)?.id;
                self.leader = if self.running.contains(&to) { to } else { own_id };
                return bare();
            }
            "/etcdserverpb.Maintenance/MoveLeader" => return Err(NOT_LEADER),
            "/etcdserverpb.Cluster/MemberAdd" => {
                let Add { peer_urls, learner } = Add::decode(request).map_err(|_| MALFORMED)?;
                let url = peer_urls.into_iter().next().ok_or(MALFORMED)?;
                let member = self.new_member(String::new(), url, learner);
                self.members.push(member.clone());
                return Ok(
                    Added { header, member: Some(member), members: self.members.clone() }.encode_to_vec()
                );
            }
            "/etcdserverpb.Cluster/MemberRemove" => {
                let id = target(request)?.id;
                let before = self.members.len();
                self.members.retain(|member| member.id != id);
                if self.members.len() == before {
                    return Err(NOT_FOUND);
                }
                self.stop(id);
            }
            "/etcdserverpb.Cluster/MemberPromote" => {
                let id = target(request)?.id;
                let ready = self.running.contains(&id);
                let member = self.members.iter_mut().find(|member| member.id == id).ok_or(NOT_FOUND)?;
                if !ready {
                    return Err(NOT_READY);
                }
                member.learner = false;
            }
            "/etcdserverpb.Cluster/MemberUpdate" => {
                let Target { id, peer_urls } = target(request)?;
                self.members
                    .iter_mut()
                    .find(|member| member.id == id)
                    .ok_or(NOT_FOUND)?
                    .peer_urls = peer_urls;
            }
            _ => return Err(UNKNOWN),
        }
        Ok(Members { header, members: self.members.clone() }.encode_to_vec())
    }
}

fn target(request: &[u8]) -> Result<Target, GrpcError> {
    Target::decode(request).map_err(|_| MALFORMED)
}
