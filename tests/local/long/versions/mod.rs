//! The long suite `versions`.

mod v2;
