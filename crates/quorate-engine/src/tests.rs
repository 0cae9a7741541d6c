use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::atomic::{AtomicUsize, Ordering},
};

use quorate_api::{EtcdClusterSpec, validate};
use quorate_etcd::{Credentials, Endpoint};
use quorate_plan::{
    Admission, ClusterId, MemberName, Recipe, Record, Side, Sides, Transport, certificates::Certificates,
    transport::AuthorityId, version::Minor,
};

use super::*;

/// A place where there is nothing yet, and where nothing that is done leaves a trace. It counts how often it is looked at.
#[derive(Default)]
struct Nowhere(AtomicUsize);

macro_rules! does_nothing {
    ($($verb:ident($($of:ty),*);)+) => {
        $(async fn $verb(&self, $(_: $of),*) -> Result<(), Infallible> {
            Ok(())
        })+
    };
}

impl Platform for Nowhere {
    type Error = Infallible;

    fn hand_out(&self, _: &Arc<plan::auth::AuthStore>, _: &World) {}

    async fn ensure(&self) -> Result<Vec<String>, Infallible> {
        Ok(Vec::new())
    }

    async fn observe(&self) -> Result<Observed, Infallible> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Ok(Observed {
            cluster: "demo".into(),
            uid: "uid".into(),
            generation: None,
            desired: validate::check("demo", &EtcdClusterSpec::new(3)).unwrap(),
            record: Record::default(),
            incarnations: Vec::new(),
            certificates: Sides::each(|_| Certificates::default()),
            snapshots: Vec::new(),
            orphaned_volumes: Vec::new(),
            successor: None,
            backups: None,
            hosts: Vec::new(),
            restored: None,
            domain: None,
            credentials: Credentials::default(),
            endpoints: BTreeMap::new(),
            ready_by_kubelet: BTreeSet::new(),
            first_starts: Vec::new(),
        })
    }

    does_nothing! {
        record_starts(&[MemberName]);
        reserve(&MemberName, u64, &Recipe, Option<&Admission>);
        adopt(&MemberName, bool, &Transport);
        admit(&MemberName, &Admission);
        start(&MemberName, bool);
        stop(&MemberName);
        recreate(&MemberName, &Recipe);
        snapshot(&MemberName, Minor);
        add_authority(Side);
        use_authority(Side, &AuthorityId);
        drop_authority(Side, &AuthorityId);
        drain(&MemberName, bool);
        discard(&MemberName);
        record_formed(ClusterId);
        record_join(&quorate_plan::join::Join);
        confirm(&Step);
        serve(&[MemberName], &[MemberName]);
        publish(&ClusterStatus);
    }

    async fn changed(&self) {
        std::future::pending().await
    }
}

#[tokio::test]
async fn what_is_to_be_done_is_not_decided_on_the_word_of_others() {
    let mut engine = Engine::new(Nowhere::default(), Policy::default(), Arc::default(), None);
    let looks = |engine: &Engine<Nowhere>| engine.platform().0.swap(0, Ordering::Relaxed);
    engine.at_rest = true;
    let pass = engine.pass().await.unwrap();
    assert!(!pass.outcomes.is_empty(), "{:?}", pass.decision);
    assert_eq!(looks(&engine), 2, "as if it were at rest, and then with its own eyes");
    engine.pass().await.unwrap();
    assert_eq!(looks(&engine), 1, "it is not at rest any more");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_leads_no_more_ends_the_rest() {
    let mut engine = Engine::new(Nowhere::default(), Policy::kubernetes(), Arc::default(), None);
    let pass = engine.pass().await.unwrap();
    let name = MemberName("demo-x".into());
    engine.published = Some(ClusterStatus { leader: Some(name.0.clone()), ..pass.status });
    let minute = Duration::from_secs(60);
    let rested = async |engine: &Engine<Nowhere>| {
        let start = Instant::now();
        engine.rest(minute).await;
        start.elapsed()
    };
    engine.at_rest = true;
    assert!(rested(&engine).await >= minute, "nobody is asked whose connection was not kept");
    // Nobody listens there.
    let url = "http://127.0.0.1:1".to_owned();
    let endpoint = Endpoint { client_url: url.clone(), peer_url: url, metrics_url: None };
    engine.clients.follow(&BTreeMap::from([(name, endpoint)]), Credentials::default());
    assert!(rested(&engine).await < minute);
    engine.at_rest = false;
    assert!(rested(&engine).await >= minute, "while something happens passes come soon enough");
}
