//! What is known about a member's data. Only proof of absence or of damage justifies giving the data up.

use crate::evidence::Integrity;

/// The state of a member's data directory, and whether it is expected to hold data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Data {
    /// Whether etcd was ever started on the directory. This is recorded before the first start, and is
    /// uncertain only while that first process is running and has not been seen to write anything.
    pub started: bool,
    /// What the directory holds.
    pub contents: Contents,
}

/// Whether a data directory holds both a write-ahead log and a database.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Contents {
    /// Both exist.
    Present,
    /// Both exist, and etcd has crashed on them under an observer that inspects the files.
    Inspected(Integrity),
    /// Both exist, but the database file ends before its last page.
    Truncated,
    /// At least one is proven not to exist.
    Absent,
    /// The directory cannot be inspected, with this error. The data may well be intact.
    Unreadable(String),
    /// Both exist, on a PVC that is deleted as soon as the member's Pod ends.
    Terminating,
}

impl Data {
    /// Returns the state of a directory that was inspected without an error.
    pub const fn known(started: bool, present: bool) -> Self {
        Self { started, contents: if present { Contents::Present } else { Contents::Absent } }
    }

    /// Returns whether the data is known to exist. The opposite is not [`Self::is_absent`].
    pub fn is_present(&self) -> bool {
        matches!(
            self.contents,
            Contents::Present | Contents::Inspected(_) | Contents::Truncated | Contents::Terminating
        )
    }

    /// Returns whether the data is proven not to exist.
    pub fn is_absent(&self) -> bool {
        self.contents == Contents::Absent
    }

    /// Returns the result of the inspection after a crash.
    pub fn integrity(&self) -> Option<Integrity> {
        match self.contents {
            Contents::Inspected(integrity) => Some(integrity),
            _ => None,
        }
    }

    pub(crate) fn is_truncated(&self) -> bool {
        self.contents == Contents::Truncated
    }

    /// Returns whether an error hides what the directory holds.
    pub fn is_unreadable(&self) -> bool {
        matches!(self.contents, Contents::Unreadable(_))
    }

    /// Returns why a member could not start again on its data, although that data is not lost.
    pub fn risk(&self) -> Option<String> {
        match &self.contents {
            Contents::Present | Contents::Inspected(_) | Contents::Truncated | Contents::Absent => None,
            Contents::Unreadable(error) => Some(format!("its data is unreadable: {error}")),
            Contents::Terminating => {
                Some("its PVC is being deleted, and its data lasts only as long as its Pod".into())
            }
        }
    }
}
