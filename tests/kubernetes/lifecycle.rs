//! The lifecycle of a cluster: creation, scaling under load, node drains and deletion.

use std::time::{Duration, Instant};

use quorate_test::{kubectl::TIMEOUT_FLAG, kubernetes::namespace::TestNamespace, load::RATE, tag};

use crate::{endpoints::EndpointWatch, load_report::planned};

#[tag(oldest, write_load)]
#[test]
fn a_cluster_is_created_scaled_and_deleted() {
    let namespace = TestNamespace::new("quorate-life");
    let served = EndpointWatch::watch(&namespace);
    let start = Instant::now();
    namespace.apply("demo", "size: 3");
    namespace.wait_ready("demo", 3);
    println!("apply to 3/3 ready: {:.1} s", start.elapsed().as_secs_f64());
    let load = namespace.load(RATE);
    served.wait_for(3);
    served.min_ready();
    for size in [5, 3, 5, 3] {
        let (start, before) = (Instant::now(), namespace.pod_uids());
        namespace.scale(size);
        namespace.wait_ready("demo", size);
        println!("to {size}: {:.1} s", start.elapsed().as_secs_f64());
        served.wait_for(usize::try_from(size).unwrap());
        let after = namespace.pod_uids();
        let (few, many) = if size == 5 { (before, after) } else { (after, before) };
        assert!(few.iter().all(|uid| uid.is_some() && many.contains(uid)), "{few:?} and {many:?}");
    }
    std::thread::sleep(Duration::from_secs(1));
    planned("3 to 5 to 3, twice", &load.finish());
    namespace.wait_for_pvcs();
    served.assert_only_voters(7);
    let fewest = served.min_ready();
    assert!(fewest >= 2, "the client Service had only {fewest} addresses");
    namespace
        .kubectl
        .must(&["delete", "etcd", "demo", "--cascade=foreground", TIMEOUT_FLAG], "");
    let left = namespace.kubectl.must(&["get", "pods", "--output=name"], "");
    assert_eq!(left, "", "kubectl returned before the Pods were deleted");
    assert_eq!(namespace.pvcs().len(), 3, "the PVCs must be kept");
}
