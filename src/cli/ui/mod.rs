//! What every command shares at the terminal: tables, progress, waiting, errors and exit codes.

pub(crate) mod exit;
pub(crate) mod layout;
pub(crate) mod live;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod status;
pub(crate) mod table;
pub(crate) mod timeout;
