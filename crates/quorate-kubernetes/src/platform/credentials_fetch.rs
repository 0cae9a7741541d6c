//! What the operator remembers while it reads the credentials in a backup.

use std::time::Instant;

use quorate_backup::credentials_pod::Receiver;

use crate::cache::partial_types::Pod;

/// The progress of reading the credentials.
#[derive(Default)]
pub(super) struct CredentialsFetch {
    /// The fingerprint of the spec and the restore request. A change starts over.
    pub subject: String,
    pub receiver: Receiver,
    pub pod: Option<Pod>,
    pub failure: Option<(Instant, String)>,
    /// Why the cluster has to wait, or `None` once the credentials are in place.
    pub waiting: Option<String>,
}

impl CredentialsFetch {
    /// Begins the back-off, and returns the message.
    pub fn fail(&mut self, error: &impl ToString) -> String {
        let message = error.to_string();
        self.failure = Some((Instant::now(), message.clone()));
        message
    }

    /// Describes the current attempt, without hiding why the last one failed.
    pub fn describe(&self, attempt: &str) -> String {
        match &self.failure {
            Some((_, reason)) => format!("{reason}; retrying ({attempt})"),
            None => attempt.to_owned(),
        }
    }
}
