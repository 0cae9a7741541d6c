//! Restores after rollbacks, drills, gaps in the change log and changes of the encryption.

mod backed_up;
mod clocks;
mod configurations;
mod confirmation;
mod continuous;
mod encryption;
mod history;
mod manifests;
mod recover;
mod replay;
mod restorable;
mod restore;
mod security;
mod succession;
mod timelines;
