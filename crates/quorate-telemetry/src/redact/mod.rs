//! Removes secrets and stored data from the parts of a bug report. This module is pure.
//!
//! Structured data keeps a string only if its field is on an allowlist, so a field that a later version of etcd,
//! Kubernetes or Quorate adds is redacted. A log keeps only lines of a known format. Free text cannot have an
//! allowlist, and loses the ways in which these programs embed foreign text: see [`message()`].
//!
//! These are replaced:
//!
//! * In specs, objects and etcd's log: the values of environment variables, container arguments, the user's labels and
//!   annotations, most values in `extraArgs`, and the requests that etcd logs.
//! * In messages: quoted text other than object names, credentials and queries in URLs, and UIDs. A message that quotes
//!   a log line or key prefixes is cut off there.
//! * In logs: lines of an unknown format, and Quorate's own lines below the level `INFO`.

#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

mod flag;
mod log;
mod message;
mod object;

pub use self::{flag::flag, log::log, message::message, object::object};
