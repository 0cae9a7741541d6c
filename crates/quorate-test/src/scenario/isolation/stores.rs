//! A backup store that is read-only, slow or unreadable, or that holds a copy of itself. The status and the commands must
//! claim only what is true of it.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, UdpSocket},
    process::{Command, Output},
    sync::{Arc, Mutex},
};

use jiff::Timestamp;
use quorate_backup::{format::layout::BackupLocation, log::SegmentName};
use quorate_plan::status::ClusterStatus;
use serde_json::Value;

use super::{Isolated, hosts::set, kubernetes::APPLY, reports, scrape, wait};
use crate::{
    bucket::{Bucket, Rejection},
    cloud::settings,
    hosts::Hosts,
    kubernetes::namespace::TestNamespace,
    output::{assert_contains_all, assert_exit_code, succeeds},
    scenario::{TIMEOUT, client::Login, eventually, printed},
    up::{Up, quorate_path},
};

const URL: &str = "s3://backups/etcd";
const DENIED: Rejection = (403, "AccessDenied", "Access Denied");
const MEGABYTE: usize = 1_000_000;

/// What the cases need from a platform in addition to [`Isolated`].
pub trait UsesBucket: Isolated {
    /// Returns the address at which the cluster reaches this machine.
    fn own_address(&self) -> IpAddr;

    /// Gives the cluster these settings, and returns the value of `spec.backup.store`.
    fn use_settings(&mut self, settings: Vec<(String, String)>) -> String;

    /// Has the store checked, unless that happens often enough anyway.
    fn request_check(&self) {}
}

impl UsesBucket for Up {
    fn own_address(&self) -> IpAddr {
        Ipv4Addr::LOCALHOST.into()
    }

    fn use_settings(&mut self, settings: Vec<(String, String)>) -> String {
        self.environment.extend(settings);
        format!("{{url: '{URL}'}}")
    }
}

impl UsesBucket for Hosts {
    fn own_address(&self) -> IpAddr {
        address_towards(&self.address(1))
    }

    fn use_settings(&mut self, settings: Vec<(String, String)>) -> String {
        for (name, value) in &settings {
            set(self, (name, value));
        }
        format!("{{url: '{URL}'}}")
    }
}

impl UsesBucket for TestNamespace {
    fn own_address(&self) -> IpAddr {
        let arguments = ["get", "pods", "--namespace=quorate-system", "-o=jsonpath={.items[*].status.podIP}"];
        address_towards(self.kubectl.must(&arguments, "").split_whitespace().next().unwrap())
    }

    fn use_settings(&mut self, settings: Vec<(String, String)>) -> String {
        let data = Value::from_iter(settings);
        let secret = format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: s3}}\nstringData: {data}\n");
        self.kubectl.must(&APPLY, &secret);
        format!("{{url: '{URL}', secretName: s3}}")
    }

    fn request_check(&self) {
        let annotation = format!("quorate.dev/check-backups={}", Timestamp::now());
        self.kubectl.must(&["annotate", "etcd", "demo", "--overwrite", &annotation], "");
    }
}

/// Connecting a UDP socket sends no packet.
fn address_towards(peer: &str) -> IpAddr {
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    socket.connect((peer, 2379)).unwrap();
    socket.local_addr().unwrap().ip()
}

/// The requests that the bucket denies.
#[derive(Default)]
struct Denial {
    method: &'static str,
    count: usize,
}

/// A cluster that records its changes to a bucket.
struct Recorded<P> {
    platform: P,
    bucket: Bucket,
    denial: Arc<Mutex<Denial>>,
    store: String,
}

impl<P: UsesBucket> Recorded<P> {
    fn start(mut platform: P) -> Self {
        let denial = Arc::new(Mutex::new(Denial::default()));
        let shared = Arc::clone(&denial);
        let bucket = Bucket::start_at(platform.own_address(), move |request, _| {
            let mut denial = shared.lock().unwrap();
            let is_denied = request.method == denial.method;
            denial.count += usize::from(is_denied);
            is_denied.then_some(DENIED)
        });

        let store = platform.use_settings(settings(&bucket.url));
        let mut cluster = Self { platform, bucket, denial, store };
        cluster.set_retention("14d");
        cluster.wait("changes are recorded", |status| {
            ["Ready", "Recording", "BackedUp"].iter().all(|kind| status.is(kind))
        });
        cluster
    }

    /// This restarts the recorder.
    fn set_retention(&mut self, keep: &str) {
        let backup = format!(
            "backup: {{continuous: true, schedule: '0 0 29 2 *', extraBackups: {{mode: Never}}, keep: {keep}, store: {}}}",
            self.store
        );
        self.platform
            .edit(&["tls: {peer: {mode: Disabled}, client: {mode: Disabled}}", &backup], "");
    }

    /// Denies the requests with this HTTP method, and no others.
    fn deny(&self, method: &'static str) {
        *self.denial.lock().unwrap() = Denial { method, count: 0 };
    }

    fn wait(&self, description: &str, done: impl Fn(&ClusterStatus) -> bool) -> ClusterStatus {
        wait(&self.platform, description, done)
    }

    /// Writes values of one megabyte. Returns when each revision was acknowledged.
    fn write(&self, count: usize) -> BTreeMap<i64, Timestamp> {
        let status = self.wait("a member", |status| status.size > 0);
        let endpoint = self.platform.endpoint(&status.members[0]);
        let put = |number| {
            let response = eventually("a put", || {
                let key = format!("large-{number}");
                Login::None.call(&endpoint, async |client| client.put(key, vec![7; MEGABYTE], None).await)
            });
            (response.header().unwrap().revision(), Timestamp::now())
        };

        (0..count).map(put).collect()
    }

    /// Returns how many snapshots the members have begun to send.
    fn snapshots(&self) -> usize {
        let mut count = 0;
        for member in self.wait("the members", |status| status.ready_members == 3).members {
            let url = self.platform.endpoint(&member).url;
            let metrics =
                eventually("the metrics", || scrape(url.trim_start_matches("http://")).ok_or(url.clone()));
            count += metrics
                .lines()
                .filter(|line| line.starts_with("grpc_server_started_total{grpc_method=\"Snapshot\""))
                .map(|line| line.rsplit(' ').next().unwrap().parse::<usize>().unwrap())
                .sum::<usize>();
        }
        count
    }

    /// Expects the store to have `revision` as soon as `Recording` is True.
    fn recovers_up_to(&self, revision: i64) {
        self.wait("the change log is current", |status| status.is("Recording"));

        let state = self.bucket.state();
        let recorded = state
            .objects
            .keys()
            .filter_map(|key| SegmentName::from_key(key))
            .map(|name| name.last)
            .max();
        assert!(recorded >= Some(revision), "{recorded:?} is before revision {revision}");
    }

    /// Runs `quorate backup` on the cluster's own store.
    fn backup_command(&self, arguments: &[&str]) -> Output {
        Command::new("timeout")
            .arg(TIMEOUT.to_string())
            .arg(self.platform.program())
            .arg("backup")
            .args(arguments)
            .args(self.platform.flags("status"))
            .envs(settings(&self.bucket.url))
            .output()
            .unwrap()
    }

    /// Runs `quorate` without a cluster.
    fn direct(&self, arguments: &[&str]) -> Output {
        Command::new(quorate_path())
            .args(arguments)
            .env_remove("QUORATE_DIR")
            .envs(settings(&self.bucket.url))
            .output()
            .unwrap()
    }

    /// Copies the objects under one prefix to another.
    fn copy(&self, from: &str, to: &str) {
        for (key, bytes) in self.objects_under(from) {
            self.bucket.state().objects.insert(key.replacen(from, to, 1), bytes);
        }
    }

    fn objects_under(&self, prefix: &str) -> BTreeMap<String, Vec<u8>> {
        let mut objects = self.bucket.state().objects.clone();
        objects.retain(|key, _| key.starts_with(prefix));
        objects
    }
}

pub fn a_read_only_store(platform: impl UsesBucket) {
    let mut cluster = Recorded::start(platform);
    let before = cluster.snapshots();
    assert_eq!(before, 1, "the base backup");

    cluster.deny("PUT");
    cluster.wait("the error is reported", |status| reports(status, "Recording", "AccessDenied"));
    let last = *cluster.write(80).keys().next_back().unwrap();
    assert_eq!(cluster.snapshots(), before);

    // A new recorder finds a long history.
    cluster.set_retention("15d");
    eventually("the recorder has a snapshot", || {
        (cluster.snapshots() > before).then_some(()).ok_or(String::new())
    });
    cluster.deny("PUT");
    cluster.wait("the new recorder is refused", |status| {
        cluster.denial.lock().unwrap().count > 2 && reports(status, "Recording", "AccessDenied")
    });

    // These retries outlast the time after which a failing recorder's Pod exits.
    cluster.wait("the write is repeated", |status| {
        assert!(reports(status, "Recording", "AccessDenied"), "{:?}", status.condition("Recording"));
        cluster.denial.lock().unwrap().count > 16
    });

    cluster.deny("");
    cluster.recovers_up_to(last);
    assert_eq!(cluster.snapshots(), before + 1);
}

pub fn an_unreadable_and_then_slow_store(platform: impl UsesBucket) {
    let cluster = Recorded::start(platform);

    reports_unreadable_store(&cluster);
    reports_slow_store(&cluster);
}

/// Nothing counts as restorable while the store cannot be read.
fn reports_unreadable_store(cluster: &Recorded<impl UsesBucket>) {
    cluster.deny("GET");
    cluster.platform.request_check();
    let status = cluster.wait("the error is reported", |status| reports(status, "BackedUp", "AccessDenied"));
    assert_eq!(status.backup.and_then(|backup| backup.restorable), None);
    for verb in ["list", "verify"] {
        assert_contains_all(&assert_exit_code(&cluster.backup_command(&[verb]), 1), &["AccessDenied"]);
    }

    cluster.deny("");
    cluster.wait("the store is readable", |status| status.is("BackedUp") && status.is("Recording"));
}

/// The restorable range must not claim writes that are still on their way. The store must have a single range.
fn reports_slow_store(cluster: &Recorded<impl UsesBucket>) {
    let before = cluster.snapshots();

    cluster.bucket.state().upload_rate = Some(400_000);
    let acknowledged = cluster.write(50);
    let last = *acknowledged.keys().next_back().unwrap();
    cluster.wait("the lag is reported", |status| reports(status, "Recording", "behind the cluster"));

    let assert_complete = |until: &str, revision: i64| {
        let until: Timestamp = until.parse().unwrap();
        let (lacking, time) = acknowledged.range(revision + 1..).next().expect("the log is behind");
        assert!(until < *time, "revision {lacking} of {time} is not restorable until {until}");
    };

    cluster.platform.request_check();
    let status = cluster.wait("the status has some of the writes", |status| {
        assert!(!status.is("Recording"));
        let range = status.backup.as_ref().and_then(|backup| backup.restorable.as_ref());
        range.is_some_and(|range| acknowledged.contains_key(&range.until_revision))
    });
    let range = status.backup.unwrap().restorable.unwrap();
    assert_complete(&range.until, range.until_revision);

    let listed = cluster.backup_command(&["list", "--output=json"]);
    let listed: Value =
        serde_json::from_slice(&listed.stdout).unwrap_or_else(|_| panic!("{}", printed(&listed)));
    let range = &listed["ranges"][0];
    assert_complete(range["until"].as_str().unwrap(), range["untilRevision"].as_i64().unwrap());

    cluster.bucket.state().upload_rate = None;
    cluster.recovers_up_to(last);
    assert!(cluster.snapshots() <= before + 1);
}

/// A NAS shows its snapshots in such a directory.
pub fn a_store_with_a_copy_of_itself(platform: impl UsesBucket) {
    const COPY: &str = "etcd/.snapshot/nightly.0/";
    let cluster = Recorded::start(platform);
    let base = cluster
        .objects_under("etcd/")
        .keys()
        .find_map(|key| BackupLocation::from_key(key))
        .unwrap();
    let expired = |day| format!("{}/2020-01-0{day}T00-00-00.000Z", base.timeline_dir());
    cluster.copy(&base.dir, &expired(1));
    cluster.copy(&base.dir, &expired(2));
    cluster.copy("etcd/", COPY);
    let copied = cluster.objects_under(COPY);

    // The cluster goes by its own directory.
    let last = *cluster.write(1).keys().next_back().unwrap();
    succeeds(&cluster.backup_command(&["--keep=1d"]));
    assert!(cluster.objects_under(&expired(1)).is_empty(), "retention has not run");
    let status = cluster.wait("the new backup is checked", |status| {
        let range = status.backup.as_ref().and_then(|backup| backup.restorable.as_ref());
        status.is("BackedUp")
            && status.is("Recording")
            && range.is_some_and(|range| range.until_revision >= last)
    });
    assert!(cluster.objects_under(COPY) == copied, "the copy has changed");
    let listed = succeeds(&cluster.backup_command(&["list", "--output=json"]));
    assert!(!listed.contains(".snapshot"), "{listed}");

    // A search of the store finds both.
    let place = status.backup.unwrap().place;
    let original = place.rsplitn(3, '/').last().unwrap();
    let copy = original.replacen("etcd/", COPY, 1);
    for verb in ["list", "verify"] {
        let refusal = assert_exit_code(&cluster.direct(&["backup", verb, "--store", URL]), 3);
        assert_contains_all(&refusal, &[&format!("in {original}"), &format!("in {copy}")]);
    }
    assert_contains_all(&succeeds(&cluster.direct(&["backup", "list", "--store", original])), &[&place]);
}
