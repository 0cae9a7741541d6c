//! The long suite `clients`.

pub mod consumers;
mod real;
