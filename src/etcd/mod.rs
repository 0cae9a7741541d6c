//! Talking to etcd: one client a member, with a deadline on every call and a class for every failure.
//!
//! This module may use the network and a clock. It decides nothing: it carries a question to one member and says what
//! came back. It asks twice only what etcd refused for want of a login: a change whose answer got lost may have happened.

mod auth;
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
pub mod snapshot;

pub use call::Call;
pub(crate) use causes::chain;
pub use class::{Answer, Class, classify};
pub use client::{Endpoint, MemberClient, Observer};
pub(crate) use connection::{connector, secured};
pub use credentials::{Credentials, CredentialsError, config as tls_config};
pub(crate) use credentials::{builder as tls_builder, speaking_h2};
pub use failure::Failure;
pub use history::{Change, History, HistoryError, News};
pub use identity::{Identity, IdentityError, OperatorCredentials, OperatorIdentity};
pub use keys::Key;
pub use login::Login;
pub use peer::PeerMember;
