//! The number of writes that the operator sends to the API server. The counters cover all clusters, so this
//! test runs alone.

use quorate_test::kubernetes::{
    namespace::{IN_PLAIN_TEXT, TestNamespace, until_all_gone},
    operator,
};

#[test]
fn creating_a_cluster_takes_at_most_30_writes() {
    for spec in ["size: 3".to_owned(), format!("size: 3\n{IN_PLAIN_TEXT}")] {
        until_all_gone();
        let namespace = TestNamespace::new("quorate-calls");
        let before = operator::calls(&namespace.kubectl);
        namespace.apply_spec("demo", &spec);
        namespace.wait_ready("demo", 3);
        let calls = operator::increases(&before, &operator::calls(&namespace.kubectl));
        assert!(operator::mutating(&calls) <= 30, "{spec}: {calls:?}");
    }
}
