//! Edits of the spec, also those that cannot work.

mod configurations;
mod options;
pub mod rolling;
