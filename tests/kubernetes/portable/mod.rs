//! Tests for any Kubernetes cluster, which `scripts/check-cluster` runs. They change nothing outside their namespaces, and
//! need no route to the Pods. `QUORATE_STORAGE_CLASS` selects a StorageClass other than the default.

pub mod site;

use quorate_test::{
    etcd::wait_until,
    kubernetes::namespace::TestNamespace,
    scenario::{Platform, Setup, run},
    tag,
};

use self::site::{SECURE, Site};
use crate::backups::timelines::wait_restorable_until;

fn site() -> Site {
    let class = std::env::var("QUORATE_STORAGE_CLASS").ok();
    Site::new(TestNamespace::new("quorate-check"), class.as_deref(), "")
}

#[tag(soak)]
#[test]
fn every_operation_works_with_tls_and_authentication() {
    run(&mut site(), Setup { tls: true, auth: true });
}

#[tag(soak)]
#[test]
fn members_can_be_evicted_one_after_another() {
    let site = site();
    site.apply(&SECURE);
    let (namespace, names) = (&site.namespace, site.namespace.names());
    let before = namespace.pod_uids();
    for name in &names {
        site.put(name, "written");
        wait_until("the eviction is granted", || namespace.evict(name).ok);
    }
    wait_until("all Pods are new", || {
        namespace.pod_uids().iter().all(|uid| uid.is_some() && !before.contains(uid))
    });
    namespace.wait_ready("demo", 3);
    assert_eq!(namespace.names(), names);
    assert!(names.iter().all(|name| site.get(name).is_some()));
}

#[tag(soak)]
#[test]
fn a_store_on_one_disk_serves_a_restore_without_quorum() {
    let mut site = site();
    site.apply_recorded();
    restore_after_loss(&mut site, |_| {});
}

/// Destroys the data of a majority while the recorder has the store, and restores the last write. `prepare` runs before the
/// restore.
pub fn restore_after_loss(site: &mut Site, prepare: impl FnOnce(&Site)) {
    site.put("last", "kept");
    let revision = site.revision();
    wait_restorable_until(&site.namespace, revision);
    let members = site.namespace.status("demo").members;
    site.lose(&[&members[0], &members[1]]);
    prepare(site);
    site.namespace.quorate(&["restore", "demo", "--yes"]);
    site.wait_for_backups();
    assert_eq!(site.get("last").as_deref(), Some("kept"));
    assert!(site.namespace.quorate(&["backup", "demo"]).contains("verified  yes"));
}
