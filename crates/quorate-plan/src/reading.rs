//! A figure by which an administrator decides, together with how it is known.

use serde::{Deserialize, Serialize};

/// The result of reading a backup store or a member. Unlike an `Option`, it cannot confuse unread with empty, and unlike
/// a `Result`, it keeps an earlier value without passing it off as current.
///
/// It has no method that drops the error: code that shows a reading matches on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[must_use]
pub enum Reading<T> {
    /// The value was read just now.
    Current(T),
    /// The value cannot be read now, but was read before.
    Earlier {
        /// The value at that time.
        value: T,
        /// When it was read, in RFC 3339.
        at: String,
        /// Why it cannot be read now.
        error: String,
    },
    /// The value cannot be read, for this reason.
    Failed(String),
}
