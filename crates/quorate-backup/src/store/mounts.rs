//! Detects a store whose file system is configured but not mounted. Backups would otherwise go to the disk below the
//! mount point, and disappear behind the next mount.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Returns a mount point above `path` that `/etc/fstab` or a mount unit names, and that has nothing mounted on it.
pub(super) fn unmounted_above(path: &Path) -> Option<PathBuf> {
    let mounted = read_lossy("/proc/self/mounts").ok()?;
    let units: Vec<_> = fs::read_dir("/etc/systemd/system")
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .filter(|file| file.extension().is_some_and(|kind| kind == "mount"))
        .filter_map(|file| read_lossy(file).ok())
        .collect();
    let fstab = read_lossy("/etc/fstab").unwrap_or_default();

    find(path, &fstab, &units.join("\n"), &mounted)
}

fn read_lossy(file: impl AsRef<Path>) -> io::Result<String> {
    fs::read(file).map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
}

fn find(path: &Path, fstab: &str, units: &str, mounted: &str) -> Option<PathBuf> {
    let unit_points = units
        .lines()
        .filter_map(|line| Some(PathBuf::from(line.strip_prefix("Where=")?.trim())));

    // Only the innermost mount point matters. The root directory is not listed as mounted in a chroot.
    let point = mount_points(fstab)
        .chain(unit_points)
        .filter(|point| path.starts_with(point) && point.parent().is_some())
        .max_by_key(|point| point.components().count())?;

    let is_mounted =
        mount_points(mounted).any(|mounted| mounted.starts_with(&point) && path.starts_with(mounted));
    if is_mounted { None } else { Some(point) }
}

/// Returns the mount points in a table with the format of fstab(5).
fn mount_points(table: &str) -> impl Iterator<Item = PathBuf> {
    table
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'))
        .filter_map(|line| line.split_whitespace().nth(1))
        .map(|point| point.replace(r"\040", " ").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configured_mount_point_must_be_mounted() {
        let fstab = "/dev/a / ext4 defaults 0 1\n# nas:/old /mnt/old nfs\nnas:/a /mnt/share/ nfs nofail\n\
                     nas:/b\t/mnt/my\\040share nfs\n/dev/b /srv ext4\nnas:/c /srv/inner nfs\n/dev/c none swap\n";
        let units = "[Mount]\nWhat=nas:/d\nWhere=/mnt/unit\n";
        for (path, mounted, expected) in [
            ("/var/backups", "", None),
            ("/mnt/old/etcd", "", None),
            ("/mnt/shared/etcd", "", None),
            ("/mnt/share", "/dev/a / ext4", Some("/mnt/share")),
            ("/mnt/share/etcd", "/dev/a / ext4\ntmpfs /mnt tmpfs", Some("/mnt/share")),
            ("/mnt/share/etcd", "nas:/a /mnt/share nfs", None),
            ("/mnt/share/etcd", "nas:/e /mnt/share/etcd nfs", None),
            ("/mnt/my share/etcd", "", Some("/mnt/my share")),
            ("/mnt/my share/etcd", "nas:/b /mnt/my\\040share nfs", None),
            ("/srv/inner/etcd", "/dev/b /srv ext4", Some("/srv/inner")),
            ("/mnt/unit/etcd", "", Some("/mnt/unit")),
        ] {
            assert_eq!(find(path.as_ref(), fstab, units, mounted), expected.map(PathBuf::from), "{path}");
        }
    }
}
