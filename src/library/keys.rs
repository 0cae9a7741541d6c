//! Measures, compares and restores the keys of an etcd cluster while it serves.

pub use quorate_keys::{KeysError, Members, Spool, Written, apply, pages, sample_writes};

/// Compares two states by merging their sorted pages.
pub mod compare {
    pub use quorate_keys::compare::{Difference, Merge, Side, Step, Version};
}

/// Decides what a partial restore does with each difference, and groups its writes into transactions.
pub mod plan {
    pub use quorate_keys::plan::{Action, NoSpace as NoRoom, RESERVED, Rules, Summary, batches};
}

/// Turns keys and values into text that is safe to print.
pub mod text {
    pub use quorate_keys::text::{escaped, visible};
}

/// The messages in which a past state is read from a backup store, and their transfer over a connection.
pub mod transfer {
    pub use quorate_keys::transfer::{Failed, Loaded, Message, Token, receive, send};
}

/// Adds up keys, bytes and writes by prefix.
pub mod usage {
    pub use quorate_keys::usage::{Ranking, Tally, Usage};
}
