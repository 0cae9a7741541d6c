//! The clusters of a fleet take turns with their scheduled backups.

use std::collections::BTreeSet;

use super::*;

#[tokio::test]
async fn of_many_due_backups_only_as_many_are_created_as_there_are_slots() {
    let none = json!({ "metadata": { "resourceVersion": "1" }, "items": [] });
    let (server, shared) =
        operator([("/etcdbackups", none.clone()), ("/pods", none)].into(), Identity::default()).await;
    for number in 0..100 {
        let mut due = cluster();
        due["metadata"]["namespace"] = format!("team-{number}").into();
        due["spec"]["backup"] = json!({ "store": { "url": "s3://a" }, "schedule": "H 3 * * *" });
        due["status"] = json!({ "clusterId": "1a" });
        shared
            .writer
            .stores
            .clusters
            .learn(ClusterView::new(Ok(serde_json::from_value(due).unwrap())));
    }
    let queue = Arc::new(WorkQueue::new(mpsc::unbounded_channel().0, shared.members_due.clone()));
    let (shared, client) = (Arc::new(shared), server.client.get().unwrap());
    tokio::spawn(backup::run::run(Arc::clone(&shared), queue, None, client.clone(), Vec::new(), 3));
    let reconciled = async {
        while shared.backups.lock().len() <= 100 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), reconciled).await.unwrap();
    let created = BTreeSet::from_iter(
        server
            .writes
            .lock()
            .clone()
            .into_iter()
            .filter(|write| write.ends_with("/etcdbackups")),
    );
    assert_eq!(created.len(), 3, "{created:?}");
}
