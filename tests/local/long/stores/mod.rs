//! The long suite `stores`.

mod archives;
mod delays;
mod deletions;
mod extra;
mod keys_workload;
mod object_stores;
mod real_stores;
mod replay;
mod replica;
mod restorable;
mod verify;
