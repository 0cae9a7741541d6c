//! The released shape of [`crate::Member`], and the facts in the messages of 08effe3.

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};

use crate::{
    Admission, Blocker, Draining, Drift, DriftCause, EtcdOptions, EtcdVersion, MemberName, MemberTemplate,
    Process, Report, Scheme, Transport,
};

crate::released! {
    /// A member instance on the platform: a name, a data directory or volume, and a process or Pod.
    #[derive(Debug, Clone)]
    Incarnation for crate::Member;
    same {
        name: MemberName,
        peer_url: String,
        second_peer_url: Option<String>,
        client_url: String,
        created: Timestamp,
        version: EtcdVersion,
        transport: Transport,
        admission: Option<Admission>,
        process: Process,
        supervised: bool,
        ephemeral: bool,
        closed: Option<String>,
        misplaced: Option<String>,
        lost_since: Option<Timestamp>,
        draining: Option<Draining>,
        returned: Option<Timestamp>,
        restart_requested: Option<Timestamp>,
        replace_requested: bool,
        node: String,
        report: Option<Report>,
    }
    to_released(member) {
        data: Data = (&member.data).into(),
        options: EtcdOptions = member.options.clone().with_server_only(member.server_only),
        behind: Option<String> = member.drift.clone().map(|drift| drift.message),
        ahead: Option<SignedDuration> = member.supervisor_responded.then(|| member.clock_offset.unwrap_or_default()),
    }
    to_current(member) {
        data: member.data.into(),
        in_place: crate::InPlace::default(),
        options: member.options.clone().with_server_only(false),
        server_only: member.options.is_server_only(),
        drift: member.behind.as_deref().map(drift),
        supervisor_responded: member.ahead.is_some(),
        clock_offset: member.ahead,
        resources: crate::Resources::default(),
        unready_since: None,
        shrinks_to: None,
        keeps_address: false,
        awaits_probe: false,
        awaits_service: false,
        active_peers: None,
        on_cloud_node: false,
        pod: None,
        has_unknown_template: false,
        blocker: match &member.process {
            Process::Blocked { why, .. } => blocker(why),
            _ => None,
        },
    }
}

/// The state of a member's data directory, and whether it is expected to hold data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Data {
    /// Whether etcd was ever started on the directory.
    pub started: bool,
    /// Whether the directory contains both a write-ahead log and a database. Unreadable data counts as present.
    pub present: bool,
}

impl From<&crate::Data> for Data {
    fn from(data: &crate::Data) -> Self {
        // A released reader would restart a member on a terminating PVC, if that data counted as present.
        let is_lasting = matches!(data.contents, crate::Contents::Present | crate::Contents::Inspected(_));
        Self { started: data.started, present: is_lasting || data.is_unreadable() }
    }
}

impl From<Data> for crate::Data {
    fn from(data: Data) -> Self {
        Self::known(data.started, data.present)
    }
}

/// Returns the difference that 08effe3 described with `message`.
pub fn drift(message: &str) -> Drift {
    let cause = match message.strip_prefix("address: ") {
        Some(addresses) => DriftCause::Address(addresses.split(" → ").next().unwrap_or_default().to_owned()),
        None => DriftCause::Pod(message.to_owned()),
    };
    Drift::new(cause, message)
}

/// Returns the cause that an operator or a guard of 08effe3 described with `message`.
pub fn blocker(message: &str) -> Option<Blocker> {
    // Progress looks like `fetching (40 %): s3://…`.
    let rest = message.trim_start_matches(|c: char| c.is_ascii_lowercase());
    let is_progress = message.strip_suffix(rest).is_some_and(|word| word.ends_with("ing"))
        && (rest.starts_with(": ") || rest.starts_with(" ("));

    if is_progress {
        Some(Blocker::Restoring)
    } else if let Some(start) = message.find("the restore is refused: ") {
        message.get(start..).map(|reason| Blocker::RestoreRefused(reason.to_owned()))
    } else if message.contains("its PVC") || message.starts_with("its volume") {
        Some(Blocker::Volume)
    } else if message.contains("`quorate replace ") {
        Some(Blocker::Manual)
    } else {
        None
    }
}

impl Incarnation {
    /// Creates a member with all remaining fields empty.
    pub fn new(
        name: MemberName,
        template: MemberTemplate,
        created: Timestamp,
        process: Process,
        data: Data,
    ) -> Self {
        Self::from(&crate::Member::new(name, template, created, process, data.into()))
    }

    /// Returns the member's template.
    pub fn recipe(&self) -> MemberTemplate {
        crate::Member::from(self).template()
    }

    /// Returns when the member was drained, if it is drained.
    pub fn draining_since(&self) -> Option<Timestamp> {
        crate::Member::from(self).draining_since()
    }

    /// Returns the last log lines if the member is crash looping.
    pub fn keeps_ending(&self) -> Option<&str> {
        self.process.crash_loop_log()
    }

    /// Returns the evidence that the member's data is lost or corrupt, if there is any.
    pub fn data_fault(&self) -> Option<String> {
        crate::Member::from(self).data_loss_evidence()
    }

    /// Returns whether the member was created on a previous cluster's volume.
    pub fn is_adopted(&self) -> bool {
        crate::Member::from(self).is_adopted()
    }

    /// Returns whether any of `peer_urls` belongs to the member.
    pub fn is_at(&self, peer_urls: &[String]) -> bool {
        crate::Member::from(self).is_at(peer_urls)
    }

    /// Returns the member's peer URL for `scheme`, if it listens on that scheme.
    pub fn peer_url_under(&self, scheme: Scheme) -> Option<&str> {
        let mut urls = [&self.peer_url].into_iter().chain(&self.second_peer_url);
        urls.find(|url| Scheme::of(url) == scheme).map(String::as_str)
    }

    /// Returns whether the process is running.
    pub fn running(&self) -> bool {
        crate::Member::from(self).running()
    }

    /// Returns whether a requested restart is still pending.
    pub fn restart_due(&self, now: Timestamp) -> bool {
        crate::Member::from(self).restart_due(now)
    }
}
