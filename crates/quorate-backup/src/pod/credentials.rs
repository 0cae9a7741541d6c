//! Passes the credentials in a backup from a Pod to the operator, which has no access to backup stores.
//!
//! The Pod answers in its termination message. Anyone who may read Pods can see that message, so it is encrypted for
//! a key that exists only in the operator's memory. A message holds 4 KiB, so large CAs take several Pods.
//!
//! The same Pod tells the operator how far the backups reach, before a cluster adopts its former volumes, and which
//! etcd version they need.

#![expect(deprecated, reason = "the header for a post-quantum key would fill half of a message")]

use age::x25519;
use base64::{Engine, engine::general_purpose::STANDARD};
use ring::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use serde::{Deserialize, Serialize};

use crate::{
    KeyError, Origin, RestoreError, SelectError, Source, SourceCredentials, pod,
    store::StoreError,
    timeline::{Refusal, Selection},
};

/// The number of bytes of the credentials in one message.
const PART_SIZE: usize = 2500;

/// The reason why the credentials cannot be passed on.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// No backup can be chosen.
    #[error(transparent)]
    Select(#[from] SelectError),
    /// The private keys are unusable.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The backup cannot be read or decrypted.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The operator and the Pod do not understand each other.
    #[error("the message between the operator and the Pod is truncated or invalid")]
    Invalid,
}

/// What the operator asks of one Pod. It holds no secret.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Request {
    /// The source that the first member is going to restore.
    pub source: Source,
    /// That member's choice among timelines.
    pub selection: Selection,
    /// What to send.
    pub question: Question,
}

/// What the operator wants to know.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Question {
    /// A part of the credentials.
    Credentials(Part),
    /// The newest revision that can be restored, as a decimal number. It is 0 if there is no backup.
    NewestRevision,
    /// The etcd version of the backup. It is empty if there is no backup.
    Version,
}

/// Identifies a part of the credentials, and the public key to encrypt it for.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Part {
    recipient: String,
    offset: usize,
}

impl Request {
    /// Returns the termination message.
    ///
    /// # Errors
    /// Returns an error if the restore would be refused, or the store cannot be read.
    pub async fn answer(&self) -> Result<String, TransferError> {
        match &self.question {
            Question::Credentials(part) => self.credentials(part).await,
            Question::NewestRevision => Ok(self.newest_revision().await?.to_string()),
            Question::Version => {
                match select_in_pod(&self.source, &Selection { version: None, ..self.selection }).await? {
                    Some(Origin::Backup(_, found, _)) => Ok(found.manifest.etcd_version),
                    _ => Ok(String::new()),
                }
            }
        }
    }

    /// Needs no private key, because revisions are not encrypted.
    async fn newest_revision(&self) -> Result<i64, SelectError> {
        let source = Source { at: None, ..self.source.clone() };
        let selection = Selection { nearest: true, ..self.selection };

        match select_in_pod(&source, &selection).await? {
            Some(Origin::Backup(_, found, _)) => Ok(found.branch.revision),
            _ => Ok(0),
        }
    }

    async fn credentials(&self, part: &Part) -> Result<String, TransferError> {
        let credentials = match select_in_pod(&self.source, &self.selection).await? {
            Some(origin) => origin.unlock(pod::identities()?).await?.credentials().await?,
            None => SourceCredentials::NoData,
        };

        part.encrypt(&credentials).ok_or(TransferError::Invalid)
    }
}

impl Part {
    /// Encrypts the hash of all the credentials, followed by this part of them.
    fn encrypt(&self, credentials: &SourceCredentials) -> Option<String> {
        let json = serde_json::to_vec(credentials).ok()?;
        let mut plain = digest(&SHA256, &json).as_ref().to_vec();
        plain.extend(json.iter().skip(self.offset).take(PART_SIZE));

        let recipient: x25519::Recipient = self.recipient.parse().ok()?;
        Some(STANDARD.encode(age::encrypt(&recipient, &plain).ok()?))
    }
}

/// The operator's end of a transfer.
pub struct Receiver {
    key: x25519::Identity,
    received: Vec<u8>,
}

impl Default for Receiver {
    fn default() -> Self {
        Self { key: x25519::Identity::generate(), received: Vec::new() }
    }
}

impl Receiver {
    /// Returns the part to ask for next.
    pub fn next_part(&self) -> Part {
        Part { recipient: self.key.to_public().to_string(), offset: self.received.len() }
    }

    /// Takes a Pod's message, and returns the credentials once they are complete.
    ///
    /// # Errors
    /// Fails and starts over if the message is invalid, or if the parts are from different credentials.
    pub fn receive(&mut self, message: &str) -> Result<Option<SourceCredentials>, TransferError> {
        let mut json = std::mem::take(&mut self.received);

        let sealed = STANDARD.decode(message).map_err(|_| TransferError::Invalid)?;
        let plain = age::decrypt(&self.key, &sealed).map_err(|_| TransferError::Invalid)?;
        let (hash, part) = plain.split_at_checked(SHA256_OUTPUT_LEN).ok_or(TransferError::Invalid)?;
        json.extend(part);

        if digest(&SHA256, &json).as_ref() == hash {
            // The parser's error could quote a secret.
            return serde_json::from_slice(&json).map(Some).map_err(|_| TransferError::Invalid);
        }
        if part.len() < PART_SIZE {
            return Err(TransferError::Invalid);
        }

        self.received = json;
        Ok(None)
    }
}

/// Runs [`Origin::select`] with a Pod's settings and volumes. The first member of a cluster makes the same choice.
///
/// # Errors
/// See [`Origin::select`].
pub async fn select_in_pod(source: &Source, selection: &Selection) -> Result<Option<Origin>, SelectError> {
    let settings = pod::settings().map_err(RestoreError::from)?;
    let may_start_empty = selection.optional && selection.timeline.is_none();

    match Origin::select(source, selection, &settings).await {
        // The kubelet has mounted the PVC, so a missing directory on it shows that there is no backup.
        Err(SelectError::Refused(url, Refusal::NoDirectory))
            if may_start_empty && url.starts_with(pod::VOLUME) =>
        {
            Ok(None)
        }
        selected => selected,
    }
}

#[cfg(test)]
mod tests {
    use quorate_pki::Password;

    use super::*;
    use crate::ClusterCredentials;

    fn credentials(text: &str, count: usize) -> SourceCredentials {
        let password = Some(Password::new(&text.repeat(count)));
        SourceCredentials::Backup {
            owner: "prod/demo".into(),
            is_own: false,
            is_locked: false,
            credentials: Box::new(ClusterCredentials { password, ..ClusterCredentials::default() }),
        }
    }

    #[test]
    fn credentials_of_any_size_arrive_in_messages_that_only_the_receiver_reads() {
        let exact = PART_SIZE - serde_json::to_vec(&credentials("a", 0)).unwrap().len();
        for (size, parts) in [(0, 1), (exact, 1), (exact + 1, 2), (4 * PART_SIZE, 5)] {
            let (sent, mut receiver) = (credentials("a", size), Receiver::default());
            for part in 1..=parts {
                let message = receiver.next_part().encrypt(&sent).unwrap();
                assert!(message.len() <= 4096 && Receiver::default().receive(&message).is_err());
                assert_eq!(receiver.receive(&message).unwrap(), (part == parts).then(|| sent.clone()));
            }
        }
    }

    #[test]
    fn parts_of_different_backups_are_not_mixed() {
        let mut receiver = Receiver::default();
        let mut send = |text| {
            receiver
                .receive(&receiver.next_part().encrypt(&credentials(text, PART_SIZE)).unwrap())
                .ok()
        };
        assert_eq!(
            ["a", "b", "b", "b"].map(&mut send),
            [Some(None), None, Some(None), Some(Some(credentials("b", PART_SIZE)))]
        );
    }
}
