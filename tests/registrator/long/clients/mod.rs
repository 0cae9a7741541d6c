//! The long suite `clients`.

mod consumers;
mod real;
