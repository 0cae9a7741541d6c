//! Helpers that tests of several features use.

use quorate_test::hosts::Hosts;

/// Returns the process ID of etcd on each of the first three hosts.
pub fn processes(hosts: &Hosts) -> [String; 3] {
    [1, 2, 3].map(|host| hosts.sh(host, "pgrep -ox etcd"))
}

/// Writes about 40 MB to the plaintext member on host 1.
pub fn grow_database(hosts: &Hosts) {
    let put = format!("/usr/local/lib/quorate/etcd/{}/etcdctl put large", hosts.binary.version);
    hosts.sh(1, &format!("for _ in $(seq 30); do head -c 1400000 /dev/zero | {put}; done"));
}
