//! Detects where this process runs: in which container and user namespace, and whether in the network of a
//! rootless engine.

use std::{fs, os::unix::fs::MetadataExt, path::Path};

use crate::layout::key::digest;

/// Returns the ID of the container that this process runs in.
pub(super) fn container_id() -> Option<String> {
    container_directory().map(|(_, id)| id)
}

/// Returns a digest of the kernel's boot ID and of the directory in which the engine keeps its containers. All
/// containers of one engine get the same result until the machine reboots.
pub(super) fn engine_run() -> Option<u64> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    if boot.is_empty() {
        return None;
    }

    let (parent, _) = container_directory()?;
    Some(digest(&format!("{boot}{parent}")))
}

/// Docker and Podman mount `/etc/hostname` from a directory that is named after the container. Returns the
/// device and path of that directory's parent, and the container's ID.
fn container_directory() -> Option<(String, String)> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let (mount, _) = mounts.lines().find_map(|mount| mount.split_once(" /etc/hostname "))?;
    // The first two columns are mount IDs, which differ between containers.
    let source = mount.splitn(3, ' ').nth(2)?;

    let id = source.rsplit('/').find(|name| is_container_id(name))?;
    let (parent, _) = source.rsplit_once(id)?;
    Some((parent.to_owned(), id.to_owned()))
}

fn is_container_id(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns whether the default route leads into a user-mode network stack, such as slirp4netns. Other hosts
/// cannot reach the addresses of such a namespace.
///
/// RootlessKit and slirp4netns call the interface `tap0`. A VPN on a real host may use that name too, but not
/// inside a user namespace.
pub(super) fn is_rootless() -> bool {
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    has_default_route_over_tap(&read("/proc/self/net/route")) && is_remapped(&read("/proc/self/uid_map"))
}

fn has_default_route_over_tap(routes: &str) -> bool {
    routes.lines().any(|route| {
        let columns: Vec<&str> = route.split_whitespace().collect();
        // The columns are the interface, the destination, five others, and the netmask.
        matches!(columns.as_slice(), ["tap0", "00000000", _, _, _, _, _, "00000000", ..])
    })
}

/// Returns whether a file's group is known to have no ID in this process's user namespace, so that the process
/// cannot join it.
pub(super) fn has_unmapped_group(path: &Path) -> bool {
    let Ok(metadata) = fs::metadata(path) else {
        return false;
    };

    // The kernel shows the overflow ID in place of every unmapped ID.
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let overflow_id = read("/proc/sys/kernel/overflowgid").trim().parse();
    is_remapped(&read("/proc/self/gid_map")) && overflow_id == Ok(metadata.gid())
}

/// The initial user namespace maps all IDs to themselves. A kernel without user namespaces has no map.
fn is_remapped(id_map: &str) -> bool {
    !id_map.is_empty() && !id_map.split_whitespace().eq(["0", "0", "4294967295"])
}
