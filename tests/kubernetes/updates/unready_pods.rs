//! A sidecar keeps every Pod out of the client Service, while etcd is healthy.

use quorate_plan::status::{ConditionType, Reason};
use quorate_test::{kubernetes::namespace::TestNamespace, tag};

use crate::migration::adoption::{etcdctl, until};

/// A sidecar that works until the key `crash` is written, and then exits at every start.
const WITH_SIDECAR: &str = "size: 3
podTemplate:
  spec:
    containers:
    - name: beside
      image: quay.io/coreos/etcd:v3.6.18
      command: [etcdctl, --endpoints=127.0.0.1:2379, --dial-timeout=10m, watch, --rev=1, crash, --, /missing]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}";

#[tag(soak)]
#[test]
fn a_crash_looping_sidecar_is_reported_and_its_removal_ends_the_outage() {
    let namespace = TestNamespace::new("quorate-unready");
    namespace.apply("demo", WITH_SIDECAR);
    namespace.wait_applied();
    let members = namespace.names();
    let endpoints = namespace.endpoints("demo");
    until("all members are in the Service", || endpoints().len(), |count| *count == 3);

    assert_eq!(etcdctl(&namespace, &["put", "crash", "kept"]), "OK");
    until("the Service is empty", || endpoints().len(), |count| *count == 0);
    namespace.wait("demo", "the outage is reported for every Pod", |status| {
        status.get(ConditionType::Available).is_some_and(|available| {
            available.is_false()
                && available.reason() == Some(Reason::MembersNotReady)
                && available.message.matches("[beside]").count() == 3
        })
    });

    namespace.apply("demo", "size: 3");
    let served = namespace.wait("demo", "clients are served", |status| {
        status.holds(ConditionType::Available) && status.updated_members > 0
    });
    println!("available {served:?} after the revert, and ready after another {:?}", namespace.wait_applied());

    until("all members are back in the Service", || endpoints().len(), |count| *count == 3);
    assert_eq!(namespace.names(), members);
    assert_eq!(etcdctl(&namespace, &["get", "crash", "--print-value-only"]), "kept");
}
