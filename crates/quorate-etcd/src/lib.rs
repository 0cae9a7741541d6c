//! A client for one etcd member, with a deadline on every call and a [`Class`] for every failure.
//!
//! [`MemberClient`] makes no decisions. It repeats a call only if etcd rejected the call for lack of a login,
//! because a change whose response was lost may already have been applied.
//!
//! ```
//! use quorate_etcd::{Call, Class, RawError, classify};
//!
//! // A removal that was never sent can safely be tried again.
//! assert!(matches!(classify(Call::Remove, RawError::NotSent).class, Class::RetryAfter(_)));
//! ```

mod auth;
mod backup;
mod call;
mod causes;
pub mod class;
mod client;
mod connection;
mod credentials;
mod failure;
mod history;
pub mod http;
mod identity;
mod join;
mod keys;
mod login;
mod maintenance;
mod metrics;
mod peer;
mod public;
mod ranges;
mod replay;
mod scan;
pub mod snapshot;
mod stream;

pub use call::{Call, SLOW_PEER_TIMEOUT};
pub use causes::chain;
pub use class::{Class, RawError, classify};
pub use client::{Endpoint, MemberClient, Observer};
pub use connection::{connector, handshake_alert, secured};
pub use credentials::{Credentials, CredentialsError, config as tls_config};
pub use credentials::{builder as tls_builder, crypto_provider, speaking_h2};
pub use failure::Failure;
pub use history::{Change, History, HistoryError, WatchEvent};
pub use identity::{Identity, IdentityError, OperatorCredentials, OperatorIdentity};
pub use keys::Key;
pub use login::Login;
pub use maintenance::ADVANCED_ENTRIES;
pub use metrics::report_in_metrics;
pub use peer::PeerMember;
pub use ranges::{Entry, GuardedChange, KeyRange, Page};
pub use replay::{Pipeline, PipelineError};
pub use scan::Scan;
pub use stream::IdleStream;
