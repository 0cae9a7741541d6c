//! Recovery from a full database.

use std::{cell::RefCell, collections::BTreeSet};

use quorate_test::{kubernetes::namespace::TestNamespace, load::connect};

use crate::{migration::adoption::etcdctl, tls::eventually};

#[test]
fn members_leave_the_service_to_be_defragmented_and_writes_resume() {
    let namespace = TestNamespace::new("quorate-full");
    namespace.apply("demo", "size: 3\netcd: {quotaBackendBytes: 16777216, autoCompactionMode: revision, autoCompactionRetention: '10'}");
    namespace.wait_ready("demo", 3);
    let (pods, served) = (namespace.pod_uids(), namespace.endpoints("demo"));
    eventually("all members are in the Service", || served().len() == 3);
    let all = served();
    namespace.wait_for(async {
        let mut client = connect(&all[0]).await.unwrap();
        for _ in 0..1000 {
            if client
                .put("same", vec![7; 100_000], None)
                .await
                .is_err_and(|error| error.to_string().contains("space exceeded"))
            {
                return;
            }
        }
        panic!("the database never reached its quota");
    });
    let left = RefCell::new(BTreeSet::new());
    namespace.wait("demo", "each member left the Service, and the alarm was cleared", |status| {
        left.borrow_mut().extend(all.iter().filter(|url| !served().contains(url)));
        left.borrow().len() == 3 && status.is("Ready") && !status.is("Degraded")
    });
    assert_eq!((&*etcdctl(&namespace, &["put", "again", "yes"]), namespace.pod_uids()), ("OK", pods));
}
