//! A second member confirms each backup, so that a corrupt member's data does not outlive its repair.

use quorate_backup::{
    EtcdBinaries, Job, LiveCluster, format::layout::Owner, store::Store, timeline::Provenance,
};
use quorate_etcd::{MemberClient, http::Http};
use quorate_plan::version::Minor;
use quorate_standalone::{access::ClusterAccess, supervisor::cluster_dir::ClusterDir};
use quorate_test::{HANG_TIMEOUT, contents, in_process::runtime, output::assert_contains_all, tag};

use super::{listed, restored, with_client};
use crate::members::divergence::{start, tamper};

/// Only etcd 3.5 starts with such damage.
#[tag(soak)]
#[test]
fn a_corrupt_member_is_passed_over() {
    let mut up = start(Minor::V3_5);
    let victim = tamper(&mut up);
    up.wait("the divergence is reported", HANG_TIMEOUT, |status| {
        status
            .condition("Degraded")
            .is_some_and(|condition| condition.reason == "DataDiverged")
    });
    let [store, scratch] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let url = store.path().to_str().unwrap();
    runtime().block_on(async {
        let observed = ClusterDir::new(up.dir()).observed().await.unwrap();
        let mut members = Vec::from_iter(observed.endpoints);
        members.sort_by_key(|(name, _)| name.0 != victim);
        let http = Http::with(observed.credentials);
        let members =
            Vec::from_iter(members.into_iter().map(|(_, at)| MemberClient::new(at, http.clone(), None)));
        let back_up = async |members: &[MemberClient]| {
            let (store, programs) =
                (&Store::open(url, &[]).unwrap(), EtcdBinaries::locate(&up.binary.path).ok());
            let job = Job {
                store,
                owner: Owner::named("demo"),
                programs,
                scratch: scratch.path(),
                keep: None,
                periods: Default::default(),
            };
            let cluster =
                LiveCluster { member: &members[0], others: &members[1..], provenance: Provenance::default() };
            job.run(cluster, &|_, _, _| {}).await.map(|outcome| outcome.proven().unwrap())
        };
        back_up(&members[2..]).await.unwrap();
        assert_contains_all(
            &back_up(&members[..2]).await.unwrap_err().to_string(),
            &["no two of them agree"],
        );
        back_up(&members).await.unwrap();
    });
    up.succeed(&["backup", "--store", url]);
    assert_eq!(listed(&up, url, "confirmed"), [false, true, true]);
    assert_eq!(
        listed(&up, url, "timeline"),
        vec![up.status().cluster_id.unwrap(); 3],
        "there was no rollback"
    );

    up.write_manifest(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.wait("the member is replaced", HANG_TIMEOUT, |status| status.is("Ready") && !status.is("Degraded"));
    for location in listed(&up, url, "location") {
        assert_eq!(restored(&up, location.as_str().unwrap(), "latest").0, with_client(&up, contents::all));
    }
}
