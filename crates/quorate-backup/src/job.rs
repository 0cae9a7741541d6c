//! One backup from beginning to end, the same in a Pod and on one machine: take, verify, delete older ones.

use std::path::Path;

use jiff::Timestamp;
use quorate_etcd::MemberClient;
use serde::{Deserialize, Serialize};

use super::{
    OnProgress,
    alone::Programs,
    layout::{Manifest, Owner},
    retention, schedule,
    store::Store,
    take::{BackupError, take},
    verify::verify,
};

/// A backup that is to be made.
#[derive(Debug)]
pub struct Job<'j> {
    /// Where it is put.
    pub store: &'j Store,
    /// Whose it is.
    pub owner: Owner,
    /// What verifies it; without them it is not verified, and nothing is deleted.
    pub programs: Option<Programs>,
    /// A folder for the verification.
    pub scratch: &'j Path,
    /// How long other backups are kept, such as `14d`; for ever when absent.
    pub keep: Option<&'j str>,
}

/// What became of a backup that is in the store. Its Pod leaves this as its termination message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    /// Where it lies, as people know it.
    pub place: String,
    /// What is known of it.
    pub manifest: Manifest,
    /// Why its verification failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unproven: Option<String>,
    /// What became of older backups, if anything.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub older: Option<String>,
}

impl Outcome {
    /// The same, for a caller to whom a backup that failed its verification is none.
    ///
    /// # Errors
    /// Why it failed.
    pub fn proven(mut self) -> Result<Self, String> {
        self.unproven.take().map_or(Ok(self), Err)
    }
}

impl Job<'_> {
    /// Makes the backup through a member.
    ///
    /// # Errors
    /// When no backup got into the store.
    pub async fn run(
        self,
        member: &MemberClient,
        on_progress: OnProgress<'_>,
    ) -> Result<Outcome, BackupError> {
        let Self { store, owner, programs, scratch, keep } = self;
        let (place, manifest) = take(member, store, owner, programs.is_some(), on_progress).await?;
        let taken = Outcome { place: store.address(&place), manifest, unproven: None, older: None };
        let Some(programs) = programs else { return Ok(taken) };
        let manifest = match verify(store, &place, &taken.manifest, &programs, scratch, on_progress).await {
            Ok(verified) => verified,
            Err(error) => {
                let why = format!("{} is there and NOT VERIFIED: {error}", taken.place);
                return Ok(Outcome { unproven: Some(why), ..taken });
            }
        };
        let oldest = keep.and_then(|keep| schedule::oldest(keep, Timestamp::now()));
        let older = match retention::apply(store, &place, oldest).await {
            Ok(count) => keep.map(|keep| format!("{count} older than {keep} deleted")),
            Err(error) => Some(format!("not deleted: {error}")),
        };
        Ok(Outcome { manifest, older, ..taken })
    }
}
