//! Further cases of [`crate::tls`].

use quorate_test::{
    kubernetes::namespace::{TestNamespace, secret},
    tag,
};

use crate::tls::eventually;

#[tag(gate)]
#[test]
fn a_secret_of_another_owner_is_not_modified() {
    let namespace = TestNamespace::new("quorate-tls-foreign");
    // The client Secret comes last, because only clients depend on it.
    let foreign = ["demo-peer-ca", "demo-client-ca", "demo-client"];
    for name in foreign {
        namespace
            .kubectl
            .must(&["create", "secret", "generic", name, "--from-literal=a=b"], "");
    }
    namespace.apply_spec("demo", "size: 3");
    for name in foreign {
        eventually(&format!("the conflicting Secret {name} is reported"), || {
            let status = namespace.status("demo");
            status.conditions.iter().any(|condition| {
                condition
                    .message
                    .contains(&format!("{name} already exists and does not belong to this cluster"))
            })
        });
        assert_eq!(secret(&namespace, name).unwrap()["a"], "b");
        assert!(name == "demo-client" || namespace.names().is_empty(), "no member may be created");
        namespace.kubectl.must(&["delete", "secret", name], "");
    }
    namespace.wait_ready("demo", 3);
}
