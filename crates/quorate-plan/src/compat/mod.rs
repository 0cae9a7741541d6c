//! What exists only for compatibility with released versions.
//!
//! The library exports these copies of the planner's input and output, in their released shapes, so the planner's own
//! types are free to change. A conversion derives the facts that a copy lacks as 08effe3 did, partly from messages.

mod decision;
mod desired;
mod incarnation;
mod server_only;
mod source;
mod step;
#[cfg(test)]
mod tests;
pub mod unnamed;
mod world;

pub use self::{
    decision::{Decision, Ruling, apply_rules},
    desired::Desired,
    incarnation::{Data, Incarnation, blocker, drift},
    step::{Step, member_config, step},
    world::{Successor, World, platform, record_with_user_cas},
};

/// Defines the released copy of a struct, with conversions from and to a reference to the current struct.
///
/// The fields in `same` have the same name and type in both structs. The other two sections initialize the remaining
/// fields of the copy and of the current struct.
#[macro_export]
macro_rules! released {
    (
        $(#[$attribute:meta])*
        $name:ident for $Current:path;
        same { $($field:ident: $Field:ty,)* }
        to_released($current:ident) { $($old:ident: $Old:ty = $from_current:expr,)* }
        to_current($released:ident) { $($new:ident: $from_released:expr,)* }
    ) => {
        $(#[$attribute])*
        #[allow(missing_docs, reason = "the current type documents the fields")]
        pub struct $name {
            $(pub $field: $Field,)*
            $(pub $old: $Old,)*
        }

        impl From<&$Current> for $name {
            fn from($current: &$Current) -> Self {
                Self { $($field: Clone::clone(&$current.$field),)* $($old: $from_current,)* }
            }
        }

        impl From<&$name> for $Current {
            fn from($released: &$name) -> Self {
                Self { $($field: Clone::clone(&$released.$field),)* $($new: $from_released,)* }
            }
        }
    };
}

/// Defines the conversions between two released copies of the same current struct.
#[macro_export]
macro_rules! convert_through {
    ($Current:ty: $One:ty, $Other:ty) => {
        impl From<&$One> for $Other {
            fn from(copy: &$One) -> Self {
                Self::from(&<$Current>::from(copy))
            }
        }

        impl From<&$Other> for $One {
            fn from(copy: &$Other) -> Self {
                Self::from(&<$Current>::from(copy))
            }
        }
    };
}

/// Returns whether the members have different data. Up to 7304d5e, only the reason of a condition reports that.
pub fn data_diverged(status: &crate::status::Status) -> bool {
    status.added.data_diverged || status.data_differ()
}
