//! Observes the members of a local cluster.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorate_etcd::Endpoint;
use quorate_member::data::{contents, database_revision, database_size};
use quorate_plan::{
    Blocker, Data, Desired, Draining, Member, MemberName, MemberTemplate, Process, Resources, Side,
    Transport, security,
};
use quorate_util::files::{self, FileError};

use crate::supervisor::{
    Members, SupervisorError,
    cluster_dir::{ClusterDir, MemberDir},
    observe::{member_names, readable_members},
    requests,
    state::MemberFile,
};

/// Returns the transport to assume for a member whose `member.yaml` is unreadable.
pub(super) fn assumed_transport(dir: &ClusterDir, desired: &Desired) -> Result<Transport, FileError> {
    Ok(match readable_members(dir)?.pop() {
        Some((_, file)) => file.transport,
        None => security::desired_listeners(desired),
    })
}

/// Fails if there are members but no `member.yaml` is readable. Only those files tell whether the cluster uses TLS.
pub(super) fn require_a_readable_member(dir: &ClusterDir) -> Result<(), FileError> {
    let mut result = Ok(());
    for member in member_names(dir)?.iter().map(|name| dir.member(name)) {
        match files::read_yaml::<MemberFile>(&member.file()) {
            Ok(Some(_)) => return Ok(()),
            Ok(None) if !member.data_present() => {}
            Ok(None) => result = Err(FileError::Invalid(member.file(), "the file is missing".into())),
            Err(error) => result = Err(error),
        }
    }
    result
}

/// Observes all members. `assumed` is the template of a member whose own is unreadable.
pub(super) fn members(
    supervisor: &Members,
    assumed: &MemberTemplate,
    now: Timestamp,
) -> Result<(Vec<Member>, BTreeMap<MemberName, Endpoint>), SupervisorError> {
    let mut observed = Vec::new();
    let mut endpoints = BTreeMap::new();
    for name in member_names(&supervisor.dir)? {
        let member_dir = supervisor.dir.member(&name);
        let mut file = match files::read_yaml::<MemberFile>(&member_dir.file()) {
            Ok(Some(file)) => file,
            // Neither a record nor data: the member is being deleted manually, or has been.
            Ok(None) if !member_dir.data_present() => continue,
            unreadable => {
                observed.push(unreadable_member(&member_dir, name, assumed.clone(), unreadable.err(), now));
                continue;
            }
        };

        let (process, data) = supervisor.state(&mut file, now)?;
        let space = quorate_member::space(&member_dir.data());
        let oom_killed = supervisor.oom_killed(&name);
        let stall = supervisor.stall(&name);
        let mut resources = Resources { oom_killed, space, stall, ..Resources::default() };
        if !matches!(process, Process::Running { .. }) {
            resources.database_revision = database_revision(&member_dir.data());
            resources.database_size = database_size(&member_dir.data());
        }

        endpoints.insert(name, file.ports.endpoint(&file.transport));
        observed.push(Member { resources, ..member_from_files(&member_dir, file, process, data) });
    }

    Ok((observed, endpoints))
}

/// Returns a member's client URL, preferring TLS.
fn client_url(file: &MemberFile) -> String {
    file.ports.endpoint(&file.transport).client_url
}

/// Returns the observed state of a member whose `member.yaml` is unreadable. Its data may be intact, so the
/// member is reported as unable to start and is replaced only on request. The other members are still
/// managed.
fn unreadable_member(
    member_dir: &MemberDir,
    name: MemberName,
    template: MemberTemplate,
    error: Option<FileError>,
    now: Timestamp,
) -> Member {
    let problem = match error {
        Some(error) => error.to_string(),
        None => format!(
            "{} is missing, although the member's data exists; restore the file from a copy",
            member_dir.file().display()
        ),
    };

    // Blocked as of `now`, so that a start is never due.
    let reason = format!("{problem}, or replace the member with `quorate replace {name}`");
    let process = Process::Blocked { reason, at: now };
    let data = Data { started: false, contents: contents(&member_dir.data()) };

    Member {
        has_unknown_template: true,
        blocker: Some(Blocker::Manual),
        replace_requested: requests::replace_requested(member_dir),
        ..Member::new(name, template, Timestamp::UNIX_EPOCH, process, data)
    }
}

fn member_from_files(member_dir: &MemberDir, file: MemberFile, process: Process, data: Data) -> Member {
    let mut peer_urls = file.ports.urls(Side::Peer, file.transport.peer.listen).into_iter();
    let client_url = client_url(&file);
    let template = file.template();

    Member {
        restart_requested: requests::restart_requested(member_dir),
        replace_requested: requests::replace_requested(member_dir),
        client_url,
        peer_url: peer_urls.next().unwrap_or_default(),
        second_peer_url: peer_urls.next(),
        admission: file.admission,
        draining: file.draining.map(Draining::seen),
        returned: file.returned,
        ..Member::new(file.name, template, file.created, process, data)
    }
}
