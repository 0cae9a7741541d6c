//! The user's own CAs.

mod own_ca;
pub mod restricted_cas;
