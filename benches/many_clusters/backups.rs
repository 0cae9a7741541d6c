//! Makes the daily backups due, and simulates the Pods that take a backup or check the store.

use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt, stream};
use jiff::{SignedDuration, Timestamp};
use kube::{Api, Client};
use quorate_api::EtcdCluster;
use quorate_kubernetes::labels;
use serde_json::{Value, json};

use crate::{
    NAMESPACE,
    edits::merge,
    watches::{WatchEvent, Watches},
};

/// The number of EtcdBackups that the operator keeps for each cluster. Further days need no more memory.
pub const DAYS: usize = 3;
const CONCURRENT_EDITS: usize = 16;

/// Returns a `spec.backup` that is next due in the minute that is `delay` from now.
pub fn policy(delay: SignedDuration) -> Value {
    let schedule = (Timestamp::now() + delay).strftime("%-M %-H * * *").to_string();
    json!({ "schedule": schedule, "store": { "url": "s3://simulated" } })
}

/// Makes the backups of all clusters due in the same minute, and returns the time until all are complete.
pub async fn take_all(client: &Client, watches: &Watches, clusters: &[String]) -> Duration {
    let api = Api::<EtcdCluster>::namespaced(client.clone(), NAMESPACE);
    let expected = watches.count("EtcdBackup", "Complete") + clusters.len();
    let due = Instant::now() + Duration::from_secs(60 - Timestamp::now().as_second().cast_unsigned() % 60);
    let change = json!({ "spec": { "backup": policy(SignedDuration::from_mins(1)) } });
    let edits = stream::iter(clusters).map(|name| merge(&api, name, change.clone()));
    edits.buffer_unordered(CONCURRENT_EDITS).try_collect::<()>().await.unwrap();
    let complete = watches
        .until("EtcdBackup", "Complete", expected)
        .await
        .expect("backups are missing");
    complete.saturating_duration_since(due)
}

/// Returns the status of a Pod that has taken a backup, or has found the expected backup in the store.
pub fn finished_status(pod: &WatchEvent) -> Value {
    let command = pod.field("/spec/containers/0/command").and_then(Value::as_array).unwrap();
    let flag = |name: &str| command.iter().find_map(|word| word.as_str()?.strip_prefix(name));
    let (now, id) = (format!("{:.0}", Timestamp::now()), flag("--cluster-id=").unwrap());
    let result = if command[2] == "check" {
        let range = json!({ "timeline": id, "from": now, "until": now, "checked": now });
        let found = |place| json!({ "place": place, "revision": 1, "time": now, "restorable": range });
        json!({ "newest": flag("--expected=").map(found) })
    } else {
        json!({
            "place": format!("s3://simulated/{}/{id}/{now}", flag("--of=").unwrap()),
            "manifest": {
                "format": 2, "time": now, "sha256": "0".repeat(64), "size": 20_480, "revision": 1,
                "highestRevision": 1, "etcdVersion": "3.6.18", "clusterId": id, "verified": now,
            },
        })
    };
    let exited = |name: &str, message: String| {
        let end = json!({ "exitCode": 0, "reason": "Completed", "finishedAt": now, "message": message });
        json!([{
            "name": name, "image": "etcd", "imageID": "etcd", "ready": false, "restartCount": 0,
            "state": { "terminated": end },
        }])
    };
    json!({
        "phase": "Succeeded",
        "initContainerStatuses": exited(labels::INIT_CONTAINER, String::new()),
        "containerStatuses": exited(labels::BACKUP_CONTAINER, result.to_string()),
    })
}
