//! The long suite `versions`.

mod default;
mod short_wal;
mod v2;
