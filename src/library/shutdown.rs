//! Handles the stop signals SIGINT (Ctrl-C) and SIGTERM.

pub use quorate_util::shutdown::StopSignals;
