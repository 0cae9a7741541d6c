//! The client for local mode. A request is a file in the cluster directory, or an edit of its manifest, which
//! the running `quorate up` acts on.

use std::time::Duration;

use async_trait::async_trait;
use jiff::Timestamp;
use quorate_api::manifest;
use quorate_plan::{
    MemberName, Policy,
    status::{ClusterStatus, ConditionType, unobserved, with_age},
};
use quorate_standalone::{
    local::{heartbeat, manifest::follow_in},
    supervisor::{cluster_dir::ClusterDir, lock::Lock, requests, state::RecordFile},
};
use quorate_util::files;

use super::{Actor, Client, Poll, Receipt, Request, Situation, rotation_note, spec_size, status_file};
use crate::cli::{
    WaitArgs, manifest as manifest_file,
    ui::exit::{self, CommandError, ExitCode},
};

#[async_trait(?Send)]
impl Client for ClusterDir {
    fn actor(&self) -> Actor {
        Actor { name: "`quorate up`", poll_interval: Duration::from_millis(200) }
    }

    async fn check_actor(&mut self, waits: bool) -> Result<(), CommandError> {
        // Without `--wait`, the receipt says that `up` is not running.
        if waits { check_running(self) } else { Ok(()) }
    }

    async fn watch_actor(&mut self, _: &ClusterStatus) -> Result<(), CommandError> {
        check_running(self)
    }

    async fn status(&mut self) -> Result<ClusterStatus, CommandError> {
        let status = status_file::current(self)?;
        if Lock::is_held(self) {
            return Ok(status);
        }

        let root = self.root().display();
        exit::note(&format!("`quorate up` is not running in {root}; showing the last status that it wrote"));

        // A process that was killed leaves a healthy status behind.
        if status.holds(ConditionType::Available) || status.holds(ConditionType::Recording) {
            let cause = "`quorate up` is not running";
            let reason = heartbeat::age(self).map_or(cause.into(), |age| with_age(cause, age));
            return Ok(unobserved(Some(&status), &reason, Timestamp::now()));
        }
        Ok(status)
    }

    async fn situation(&mut self, _: &Request) -> Result<Situation, CommandError> {
        let status = status_file::current(self)?;
        let record = files::read_yaml::<RecordFile>(&self.record())?;
        let record = record.ok_or_else(|| CommandError::no_cluster(self))?;
        Ok(Situation::new(record.spec, status))
    }

    async fn submit(&mut self, request: &Request, _: &WaitArgs) -> Result<Receipt, CommandError> {
        let mut receipt = Receipt { requested_at: Timestamp::now(), ..Receipt::default() };
        match request {
            Request::Scale(size) => receipt.resized = resize(self, spec_size(*size))?,
            Request::Replace(name) => {
                members(self, Some(name))?;
                requests::write_request(&self.member(name).replace_request(), receipt.requested_at)?;
            }
            Request::Restart(name) => {
                receipt.members = members(self, name.as_ref())?;
                for name in &receipt.members {
                    requests::write_request(&self.member(name).restart_request(), receipt.requested_at)?;
                }
            }
            Request::RotateCertificates => {
                requests::write_request(&self.rotation_request(), receipt.requested_at)?;
                let files = format!("{} and {}", self.tls().display(), self.users().display());
                let record = files::read_yaml::<RecordFile>(&self.record()).ok().flatten();
                receipt.note =
                    record.and_then(|record| rotation_note(&record.spec, Policy::default(), &files));
            }
            Request::Join(request) => files::write_yaml_for_owner(&self.join_request(), request)?,
        }

        if !Lock::is_held(self) {
            let description = if matches!(request, Request::Scale(_)) {
                "the new size"
            } else {
                "the request"
            };
            receipt.note =
                Some(format!("`quorate up` is not running; {description} takes effect when it starts"));
        }

        Ok(receipt)
    }

    async fn poll(&mut self, request: &Request, receipt: &Receipt) -> Result<Poll, CommandError> {
        let pending = receipt.members.iter().any(|name| {
            let is_removed = matches!(files::is_dir(self.member(name).root()), Ok(false));
            !is_removed && !requests::restarted_since(self, name, receipt.requested_at)
        });

        let status = status_file::current(self)?;
        // The status reports an unreadable cluster record.
        let record = files::read_yaml::<RecordFile>(&self.record()).ok().flatten();
        let current = record.is_some_and(|record| status.observed_generation >= Some(record.generation));

        let published = files::read_yaml::<ClusterStatus>(&ClusterDir::status(self)).ok().flatten();
        let rejections = published.unwrap_or_default().rejections;

        // The record follows the manifest with a delay, and a manifest that cannot be read reverts nothing.
        let text = files::read(&self.manifest()).ok().flatten();
        let manifest = text.and_then(|text| manifest::read(&text).ok());
        let reversal = manifest.and_then(|manifest| request.reversal_by_size(manifest.spec.size));
        Ok(Poll { status, current, pending, rejections, reversal })
    }
}

/// Fails unless `quorate up` is running.
pub(crate) fn check_running(dir: &ClusterDir) -> Result<(), CommandError> {
    if Lock::is_held(dir) {
        return Ok(());
    }
    if crate::cli::cluster_dir::is_unused(dir) {
        return Err(CommandError::no_cluster(dir));
    }

    let root = quorate_util::subprocess::quoted(dir.root().display());
    let message = format!("`quorate up` is not running in {root}; start it with `quorate up --dir {root}`");
    Err(CommandError::new(ExitCode::NotFound, message))
}

/// Sets `spec.size` in the manifest. Returns the name of the cluster and its previous size.
fn resize(dir: &ClusterDir, size: i64) -> Result<(String, i64), CommandError> {
    let path = dir.manifest();
    if !files::exists(&path)? {
        return Err(CommandError::no_cluster(dir));
    }

    let text = manifest_file::text(&path)?;
    let edited = manifest::with_size(&text, size)
        .map_err(|error| CommandError::new(ExitCode::Refused, format!("{}: {error}", path.display())))?;
    // The manifest may be unreadable precisely because of its old size.
    let previous_size = manifest::read(&text).map_or(size, |previous| previous.spec.size);

    // Validate the whole file: if it contains another edit that is rejected, the new size would not apply
    // either.
    let requested = manifest_file::parse(&edited, &path)?;
    if let Some(record) = files::read_yaml::<RecordFile>(&dir.record())? {
        follow_in(dir, &record, &requested)
            .map_err(|problems| manifest_file::refused(&edited, &path, &problems))?;
    }

    files::write_private_for_owner(&path, &edited)?;
    Ok((requested.name, previous_size))
}

/// Returns the member called `named`, which must exist, or else all members.
fn members(dir: &ClusterDir, named: Option<&MemberName>) -> Result<Vec<MemberName>, CommandError> {
    let all: Vec<_> = status_file::read(dir)?.members.into_iter().map(|member| member.name).collect();
    match named {
        None => Ok(all.into_iter().map(MemberName).collect()),
        // Check the directory, because a member whose state file is lost can still be replaced.
        Some(name) if files::is_dir(dir.member(name).root())? => Ok(vec![name.clone()]),
        Some(name) => {
            let root = dir.root().display();
            let message = format!("member {name} not found in {root}; the members are {}", all.join(", "));
            Err(CommandError::new(ExitCode::NotFound, message))
        }
    }
}
