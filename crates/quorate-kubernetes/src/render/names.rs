//! The names and ports in the Pod of a member that are the operator's own.

use quorate_member::guard::protocol::{
    ASSIGNMENT, CLIENT_PORT, CLIENT_TLS_PORT, GUARD_PORT, METRICS_PORT, PEER_PORT, PEER_TLS_PORT,
};

/// The volume with the member's data.
pub(super) const DATA: &str = "data";
/// The volume with the guard's program.
pub(super) const PROGRAM: &str = "quorate";
/// The volume with the member's certificates.
pub(super) const CERTIFICATES_VOLUME: &str = "quorate-tls";
/// The mode of the files of certificates: of the group that the processes belong to, since the owner of a mounted file is root.
pub(super) const CERTIFICATES_MODE: i32 = 0o440;
/// The volume on which backups are kept.
pub(super) const BACKUPS: &str = "quorate-backups";
/// The volume with the settings of the store that has them.
pub(super) const STORE: &str = "quorate-store";
/// All of them.
pub(super) const VOLUMES: [&str; 5] = [DATA, PROGRAM, CERTIFICATES_VOLUME, BACKUPS, STORE];
/// The variable with the address of the Pod.
pub(super) const POD_IP: &str = "POD_IP";
/// The ports of a member. Those of the schemes under which it does not listen are not in its Pod.
pub(super) const PORTS: [(&str, u16); 6] = [
    (CLIENT, CLIENT_PORT),
    (CLIENT_TLS, CLIENT_TLS_PORT),
    (PEER, PEER_PORT),
    (PEER_TLS, PEER_TLS_PORT),
    ("metrics", METRICS_PORT),
    ("guard", GUARD_PORT),
];
/// The names of its listeners.
pub(super) const CLIENT: &str = "client";
pub(super) const CLIENT_TLS: &str = "client-tls";
pub(super) const PEER: &str = "peer";
pub(super) const PEER_TLS: &str = "peer-tls";

/// Whether a variable is one that the operator sets itself.
pub(super) fn is_own_variable(name: &str) -> bool {
    [ASSIGNMENT, POD_IP].contains(&name)
}
