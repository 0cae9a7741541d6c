//! The protocol between the operator and a member's guard. An upgrade restarts no member, so the guard may
//! have any protocol from [`OLDEST_PROTOCOL`] on. Fields can be added, but never renamed.

use std::collections::BTreeSet;

use jiff::Timestamp;
use quorate_backup::Source;
use quorate_pki::{Password, SecretKey, seal, unseal};
use quorate_plan::{
    Admission, Blocker, Contents, EtcdOptions, EtcdVersion, MemberName, Shortage, Side, Snapshot, Space,
    Transport, evidence::Integrity, version::Minor,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The protocol number in this program's reports.
const PROTOCOL: u64 = 2;
/// The oldest protocol whose reports are used. Guards of protocol 1 still run in clusters that the last release took over.
const OLDEST_PROTOCOL: u64 = 1;

/// The environment variable of the container that holds the [`Assignment`] as JSON.
pub const ASSIGNMENT: &str = "QUORATE_MEMBER";
/// The environment variable that makes the initial corruption check run even after a clean stop.
pub const REQUIRE_INITIAL_CHECK: &str = "QUORATE_REQUIRE_INITIAL_CHECK";
/// The environment variable with the percentage of the container's memory limit that etcd gets as `GOMEMLIMIT`.
pub const GO_MEMORY_PERCENT: &str = "QUORATE_GOMEMLIMIT_PERCENT";
/// The guard's HTTP port.
pub const GUARD_PORT: u16 = 2382;
/// etcd's plaintext client port.
pub const CLIENT_PORT: u16 = 2379;
/// etcd's TLS client port.
pub const CLIENT_TLS_PORT: u16 = 2384;
/// etcd's plaintext peer port.
pub const PEER_PORT: u16 = 2380;
/// etcd's TLS peer port.
pub const PEER_TLS_PORT: u16 = 2383;
/// etcd's port for health checks and metrics.
pub const METRICS_PORT: u16 = 2381;
/// The mount point of the member's volume. The data directory is its subdirectory `data`.
pub const VOLUME: &str = "/var/lib/etcd";
/// The directory that lasts as long as the Pod. It holds the binary and the markers that must survive a
/// container restart.
pub const POD_DIR: &str = "/quorate";
/// The mount point of the member's certificates. See [`certificate_file`], [`key_file`] and
/// [`authorities_file`] for the file names.
pub const CERTIFICATES: &str = "/etc/quorate";
/// The file in [`CERTIFICATES`] that tells a member that restores a backup which common names administer the cluster. It
/// holds a JSON array, with the operator's name first.
pub const ADMINISTRATORS: &str = "administrators.json";

/// Returns the file name of the member's peer or server certificate.
pub fn certificate_file(side: Side) -> &'static str {
    match side {
        Side::Peer => "peer.crt",
        Side::Client => "server.crt",
    }
}

/// Returns the file name of the member's peer or server private key.
pub fn key_file(side: Side) -> &'static str {
    match side {
        Side::Peer => "peer.key",
        Side::Client => "server.key",
    }
}

/// Returns the file name of the CA bundle for peer TLS or client TLS.
pub fn authorities_file(side: Side) -> &'static str {
    match side {
        Side::Peer => "peer-ca.crt",
        Side::Client => "client-ca.crt",
    }
}

/// A minimal [`Assignment`], for tests.
#[cfg(test)]
pub(crate) const MINIMAL: &str = r#"{"name":"demo-a","uid":"u-1","version":"3.6.16","peerUrl":"http://a.demo:2380","clientUrl":"http://a.demo:2379","peers":"demo"}"#;

/// The guard's configuration, which the operator sets when it creates the Pod.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Assignment {
    /// The member's name.
    pub name: MemberName,
    /// The UID of the EtcdMember. It is the bearer token for POST requests, and is stored in the volume
    /// marker.
    pub uid: String,
    /// The version of the etcd binary in the container.
    pub version: EtcdVersion,
    /// The etcd options from the spec.
    #[serde(default)]
    pub options: EtcdOptions,
    /// The member's TLS settings and trusted CAs.
    #[serde(default, skip_serializing_if = "Transport::is_default")]
    pub transport: Transport,
    /// The advertised peer URL. This is the HTTP URL while the member serves both HTTP and HTTPS.
    pub peer_url: String,
    /// The HTTPS peer URL while the member serves both HTTP and HTTPS.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_peer_url: Option<String>,
    /// The advertised client URLs, separated by commas.
    pub client_url: String,
    /// The DNS name that resolves to the addresses of all members, whether ready or not.
    pub peers: String,
    /// The bootstrap settings, if they were known when the Pod was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admission: Option<Admission>,
    /// Whether the member is known to have started before. If so, an empty data directory means lost data.
    #[serde(default)]
    pub started: bool,
    /// Whether this is the cluster's only remaining volume. If so, the first start on the volume forces a
    /// single-member cluster.
    #[serde(default)]
    #[serde(rename = "alone")]
    pub is_sole_volume: bool,
    /// The backup to restore before the member starts as the first member of its cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restores: Option<Source>,
}

impl Assignment {
    /// Returns whether `peer_url` is one of the member's peer URLs.
    pub fn is_at(&self, peer_url: &str) -> bool {
        self.peer_url == peer_url || self.second_peer_url.as_deref() == Some(peer_url)
    }
}

/// The body of `POST /start`, which tells the guard to start etcd for the first time.
///
/// The operator sends it once the Pods of all initial peers have addresses. An earlier DNS lookup would fail,
/// and negative responses are cached for seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Start {
    /// The bootstrap settings with which the member joins the cluster.
    pub admission: Admission,
}

/// The body of `POST /trial`, which [tries](crate::trial) other options, whether or not the member's etcd runs.
///
/// The response is 200 for a pass, 422 for a rejection, and 503 while the result is unknown. Repeat the request to get the
/// result of a slow trial.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TryOptions {
    /// The member's next options.
    pub options: EtcdOptions,
    /// Whether the trial may use the free space on the member's volume.
    pub may_write: bool,
}

/// The body of `POST /snapshot`, which saves a snapshot on the member's volume. [`GuardReport::snapshots`]
/// reports the result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TakeSnapshot {
    /// The admin password, which is needed if authentication is enabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<Password>,
    /// The minor version that the cluster is about to change to.
    pub to: Minor,
}

/// The body of `POST /sealed-snapshot`. Like [`TakeSnapshot`], for a member that serves clients only under TLS.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakeSealedSnapshot {
    /// The [`SnapshotCredentials`], sealed with the private key of the member's server certificate.
    pub credentials: String,
    /// The minor version that the cluster is about to change to.
    pub to: Minor,
}

/// The credentials that the operator lends to a guard for a snapshot. The member's own certificate must never have
/// the `root` role: see [`quorate_plan::passwords`].
#[derive(Serialize, Deserialize)]
pub struct SnapshotCredentials {
    /// A client certificate of the operator's etcd user, in PEM.
    pub certificate: String,
    /// The private key of the certificate, in PEM.
    pub key: String,
    /// The admin password, if the cluster has one.
    pub password: Option<Password>,
}

impl SnapshotCredentials {
    const PURPOSE: &str = "snapshot";

    /// Encrypts the credentials for the member that has `server_key`, because requests to a guard are unencrypted.
    pub fn seal(&self, server_key: &SecretKey) -> Option<String> {
        seal(server_key.reveal(), Self::PURPOSE, &serde_json::to_string(self).ok()?)
    }

    /// Reverses [`Self::seal`].
    pub(super) fn unseal(sealed: &str, server_key: &SecretKey) -> Option<Self> {
        serde_json::from_str(&unseal(server_key.reveal(), Self::PURPOSE, sealed)?).ok()
    }
}

/// The response to `GET /state`. It is sent with [`Self::to_json`] and read with [`Self::from_json`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GuardReport {
    /// The guard's current phase.
    pub phase: Phase,
    /// The reason why etcd is not running, for display only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "why")]
    pub reason: Option<String>,
    /// What [`Self::reason`] is about.
    pub code: ReasonCode,
    /// In [`Phase::Waiting`], the reason why etcd could not start even after a start request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "unfit")]
    pub start_error: Option<String>,
    /// Whether the guard has evidence that the member has started before.
    pub started: bool,
    /// What the guard finds on its volume.
    pub data: DataReport,
    /// The capacity of the volume, if it can be read.
    pub space: Option<Space>,
    /// The time when etcd was started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// The bootstrap settings, once the guard is allowed to start with them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "told")]
    pub admission: Option<Admission>,
    /// The snapshots on the member's volume.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub snapshots: Vec<Snapshot>,
    /// A description of the restored data, if the member was restored from a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored: Option<String>,
    /// What the guard has measured about etcd's CPU and memory.
    pub resources: ResourceReport,
    /// The names of the container's `ETCD_*` variables, which etcd does not get.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ignored_variables: Vec<String>,
}

impl GuardReport {
    /// Returns the report of a guard that has nothing else to say.
    pub fn new(phase: Phase, started: bool, data: DataReport) -> Self {
        Self {
            phase,
            reason: None,
            code: ReasonCode::Other,
            start_error: None,
            started,
            data,
            space: None,
            since: None,
            admission: None,
            snapshots: Vec::new(),
            restored: None,
            resources: ResourceReport::default(),
            ignored_variables: Vec::new(),
        }
    }

    /// Returns the report with its protocol number.
    pub fn to_json(&self) -> Value {
        let mut json = serde_json::json!(self);
        if let Value::Object(fields) = &mut json {
            fields.insert("protocol".to_owned(), PROTOCOL.into());
        }
        json
    }

    /// Parses a report. Returns `None` if the guard is too old, because it reports an unreadable volume as empty.
    ///
    /// # Errors
    /// Returns an error if the JSON is not a guard's report.
    pub fn from_json(json: &[u8]) -> serde_json::Result<Option<Self>> {
        let report: Value = serde_json::from_slice(json)?;
        if protocol_of(&report) < OLDEST_PROTOCOL {
            return Ok(None);
        }
        serde_json::from_value(report).map(Some)
    }

    /// Returns whether the volume has both a write-ahead log and a database. Unreadable data counts as present.
    pub fn has_data(&self) -> bool {
        self.data != DataReport::Absent
    }

    /// Returns what keeps etcd from starting, if the planner treats it specially.
    pub fn blocker(&self) -> Option<Blocker> {
        let reason = self.reason.as_ref()?;
        match self.code {
            ReasonCode::Restoring => Some(Blocker::Restoring),
            ReasonCode::RestoreRefused => Some(Blocker::RestoreRefused(reason.clone())),
            ReasonCode::Other => None,
        }
    }
}

/// Returns the protocol of a report. A report of protocol 1 has no number, and is recognized by its field `data`.
fn protocol_of(report: &Value) -> u64 {
    match report.get("protocol").and_then(Value::as_u64) {
        Some(number) => number,
        None if report.get("data").is_some() => 1,
        None => 0,
    }
}

/// What a guard finds on its volume. A new variant would make the whole report invalid for an older operator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataReport {
    /// See [`Contents::Present`].
    Present,
    /// See [`Contents::Truncated`].
    Truncated,
    /// See [`Contents::Absent`].
    Absent,
    /// The data or a marker cannot be opened, with this error.
    Unreadable(String),
}

impl From<DataReport> for Contents {
    fn from(report: DataReport) -> Self {
        match report {
            DataReport::Present => Self::Present,
            DataReport::Truncated => Self::Truncated,
            DataReport::Absent => Self::Absent,
            DataReport::Unreadable(error) => Self::Unreadable(error),
        }
    }
}

/// The line of JSON that a guard prints after etcd has crashed, followed by the lines of etcd's log that state the cause.
/// The guard then exits, and Kubernetes copies the end of its log into the Pod's status.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExitReport {
    /// The state of the volume.
    pub data_after_exit: DataReport,
    /// What the inspection of present data found.
    pub integrity: Option<Integrity>,
    /// The revision in the database file while etcd is not running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database_revision: Option<i64>,
}

impl ExitReport {
    /// Returns what the report proves about the data.
    pub fn contents(self) -> Contents {
        match (self.data_after_exit, self.integrity) {
            (DataReport::Present, Some(integrity)) => Contents::Inspected(integrity),
            (data, _) => data.into(),
        }
    }

    /// Splits a container's termination message into the last report and etcd's log. There is no report if the guard was
    /// killed.
    pub fn split(message: &str) -> (Option<Self>, &str) {
        for line in message.split_inclusive('\n').rev() {
            if let Ok(report) = serde_json::from_str(line)
                && let Some((before, after)) = message.rsplit_once(line)
            {
                let log = if after.is_empty() { before } else { after };
                return (Some(report), log);
            }
        }
        (None, message)
    }
}

/// What a guard has measured about etcd's CPU and memory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ResourceReport {
    /// The lasting shortages.
    pub shortages: BTreeSet<Shortage>,
    /// Whether etcd has to restart to follow a changed memory limit.
    pub needs_restart: bool,
    /// What etcd was waiting for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stall: Option<quorate_plan::Stall>,
    /// The revision in the database file while etcd is not running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub database_revision: Option<i64>,
}

/// The kind of reason why etcd is not running.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReasonCode {
    /// A backup is being loaded.
    Restoring,
    /// The restore cannot succeed until the request or the store is changed.
    RestoreRefused,
    /// Any other reason, including those of later releases.
    #[serde(other)]
    Other,
}

/// The phases of a guard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The guard is waiting for a precondition of the first start, or is restoring a backup.
    Waiting,
    /// The guard is waiting for the DNS names of the peers to resolve.
    Resolving,
    /// The guard refuses to start etcd for the reason in [`GuardReport::reason`], and keeps checking.
    Refused,
    /// etcd is running.
    Running,
    /// etcd is being stopped.
    Stopping,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_last_exit_report_of_any_release_is_read() {
        let early = json!({ "dataAfterExit": "Present", "integrity": "Unknown" });
        for (fields, expected) in [
            (r#""Present""#, Contents::Present),
            (r#""Present","integrity":"CorruptLog""#, Contents::Inspected(Integrity::CorruptLog)),
            (r#""Present","integrity":"OfALaterRelease""#, Contents::Inspected(Integrity::Unknown)),
            (r#""Truncated","integrity":"Unknown""#, Contents::Truncated),
        ] {
            let message = format!("{early}\ncause\n{{\"dataAfterExit\":{fields}}}\ncause\n");
            let (report, log) = ExitReport::split(&message);
            assert_eq!((report.unwrap().contents(), log), (expected, "cause\n"));
        }
    }

    fn parse(report: &Value) -> Option<GuardReport> {
        GuardReport::from_json(report.to_string().as_bytes()).unwrap()
    }

    #[test]
    fn the_code_decides_and_not_the_message() {
        let refused = "the restore is refused: no backup in s3://a/b";
        for (reason, code, expected) in [
            ("q8zt", "Restoring", Some(Blocker::Restoring)),
            ("q8zt", "RestoreRefused", Some(Blocker::RestoreRefused("q8zt".into()))),
            (refused, "Other", None),
            (refused, "OfALaterRelease", None),
        ] {
            let mut sent = GuardReport::new(Phase::Waiting, false, DataReport::Absent).to_json();
            (sent["why"], sent["code"]) = (json!(reason), json!(code));
            assert_eq!(parse(&sent).unwrap().blocker(), expected);
        }
    }

    #[test]
    fn a_report_of_protocol_1_is_read_and_an_older_one_is_not() {
        let mut sent = json!({ "phase": "Refused", "started": true, "present": false });
        assert_eq!(parse(&sent), None, "the volume may only be unreadable");

        sent["code"] = json!("Other");
        sent["resources"] = json!({ "shortages": [], "needsRestart": false });
        assert_eq!(parse(&sent), None);

        (sent["data"], sent["space"]) = (json!("Absent"), json!(null));
        let report = parse(&sent).unwrap();
        assert_eq!(report, GuardReport::new(Phase::Refused, true, DataReport::Absent));

        // An operator of the last release finds all of its fields.
        sent.as_object_mut().unwrap().remove("present");
        sent["protocol"] = json!(PROTOCOL);
        assert_eq!(report.to_json(), sent);
    }
}
