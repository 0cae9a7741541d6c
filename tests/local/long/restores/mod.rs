//! The long suite `restores`.

mod confirmation;
mod continuous;
mod encryption;
mod recover;
mod replay;
mod restorable;
mod restore;
mod succession;
mod timelines;
