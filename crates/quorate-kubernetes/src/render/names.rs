//! The volume names, environment variables and ports that the operator reserves in a member's Pod.

use quorate_backup::pod::{REQUIRES_AUTH, SELECTION};
use quorate_member::guard::protocol::{
    ASSIGNMENT, CLIENT_PORT, CLIENT_TLS_PORT, GUARD_PORT, METRICS_PORT, PEER_PORT, PEER_TLS_PORT,
};

/// The volume with the member's data.
pub(super) const DATA: &str = "data";
/// The volume with the guard binary.
pub(super) const BINARY_VOLUME: &str = "quorate";
/// The volume with the member's certificates.
pub(super) const CERTIFICATES_VOLUME: &str = "quorate-tls";
/// The mode of mounted Secret files. They are owned by root, so the processes read them through their group.
pub(super) const CERTIFICATES_MODE: i32 = 0o440;
/// The volume of a backup store that is a PVC.
pub(crate) const BACKUPS: &str = "quorate-backups";
/// The volume with the backup store's settings.
pub(super) const STORE: &str = "quorate-store";
/// All reserved volume names.
pub(super) const VOLUMES: [&str; 5] = [DATA, BINARY_VOLUME, CERTIFICATES_VOLUME, BACKUPS, STORE];
/// The environment variable with the Pod's IP address.
pub(super) const POD_IP: &str = "POD_IP";
/// All ports of a member. A Pod declares only the client and peer ports on which its member listens.
pub(super) const PORTS: [(&str, u16); 6] = [
    (CLIENT, CLIENT_PORT),
    (CLIENT_TLS, CLIENT_TLS_PORT),
    (PEER, PEER_PORT),
    (PEER_TLS, PEER_TLS_PORT),
    ("metrics", METRICS_PORT),
    ("guard", GUARD_PORT),
];
// The names of the client and peer ports.
pub(super) const CLIENT: &str = "client";
pub(super) const CLIENT_TLS: &str = "client-tls";
pub(super) const PEER: &str = "peer";
pub(super) const PEER_TLS: &str = "peer-tls";

/// Returns whether the operator sets this environment variable itself.
pub(super) fn is_reserved_variable(name: &str) -> bool {
    [ASSIGNMENT, POD_IP, REQUIRES_AUTH, SELECTION].contains(&name)
}
