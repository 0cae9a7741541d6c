//! Fragmented and full databases, and hibernation (`spec.asleep`).

use std::{fs, time::Duration};

use etcd_client::Client;
use quorate_pki::Certificate;
use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    in_process::runtime,
    load::{connect_with, endpoints},
    up::Up,
};

pub const LIMIT: Duration = Duration::from_secs(150);
pub const SMALL: &str = "quotaBackendBytes: 16777216";

pub fn start(minor: Minor, fields: &str) -> Up {
    let mut up = Up::prepare(&binary(minor), 3);
    up.apply(fields, "");
    up.run();
    up.wait_ready(3);
    up
}

pub fn with_client<T>(up: &Up, work: impl AsyncFnOnce(Client) -> T) -> T {
    runtime().block_on(async {
        work(connect_with(&endpoints(&up.dir())[0], &up.dir().join("tls")).await.unwrap()).await
    })
}

/// Writes until the quota is exceeded, and returns the last revision. Larger values would leave a tenth of
/// the file free.
pub fn fill(up: &Up, key: impl Fn(usize) -> String) -> i64 {
    let revision = with_client(up, async |mut client| {
        for n in 0..1000 {
            let response = client.put(key(n), vec![7; 40_000], None).await;
            if response.is_err_and(|error| error.to_string().contains("space exceeded")) {
                break;
            }
        }
        client.get("none", None).await.unwrap().header().unwrap().revision()
    });

    up.wait("the alarm", LIMIT, |status| {
        status
            .condition("Degraded")
            .is_some_and(|condition| condition.reason == "AlarmActive")
    });
    revision
}

pub fn wait_for_writes(up: &Up) {
    up.wait("the alarm to be disarmed", LIMIT, |status| status.is("Ready") && !status.is("Degraded"));
    with_client(up, async |mut client| client.put("again", "yes", None).await.unwrap());
}

quorate_test::test_versions!(
    a_database_full_of_history_recovers_automatically:
    #[tag(soak)] V3_5, V3_6, #[tag(soak)] V3_7
);

fn a_database_full_of_history_recovers_automatically(minor: Minor) {
    let fields = format!(
        "auth: {{mode: Enabled}}, etcd: {{{SMALL}, autoCompactionMode: revision, autoCompactionRetention: '10'}}"
    );
    let mut up = start(minor, &fields);
    let revision = fill(&up, |_| "same".into());

    up.wait("one member to be defragmented", LIMIT, |status| {
        status
            .members
            .iter()
            .filter_map(|member| member.db_size)
            .any(|size| size < 8 << 20)
    });

    up.kill();
    up.run();
    wait_for_writes(&up);
    let oldest = etcd_client::GetOptions::new().with_revision(revision - 10);
    assert_eq!(
        with_client(&up, async |mut client| client.get("same", Some(oldest)).await.unwrap().count()),
        1
    );
}

quorate_test::test_versions!(
    a_cluster_wakes_with_the_same_members_and_data:
    #[tag(soak)] V3_5, V3_6, #[tag(soak)] V3_7
);

fn a_cluster_wakes_with_the_same_members_and_data(minor: Minor) {
    let mut up = start(minor, "");
    let names = up.names();
    with_client(&up, async |mut client| client.put("kept", "yes", None).await.unwrap());

    up.apply("asleep: true", "");
    up.wait("hibernation", LIMIT, |status| status.is("Asleep") && !status.is("Degraded"));
    up.kill();
    assert_eq!(up.processes(), [0; 0]);

    up.apply("tls: {client: {extraNames: [etcd.example.org, 'fd00:0::1']}}", "");
    up.run();
    up.wait_ready(3);
    assert_eq!(up.names(), names);
    assert_eq!(with_client(&up, async |mut client| client.get("kept", None).await.unwrap().count()), 1);

    let presented = fs::read_to_string(up.member_dir(&names[0]).join("tls/client/tls.crt")).unwrap();
    let presented = Certificate::read(&presented).unwrap().names;
    assert!(
        ["etcd.example.org", "fd00::1"]
            .iter()
            .all(|name| presented.iter().any(|san| san == name)),
        "{presented:?}"
    );
}
