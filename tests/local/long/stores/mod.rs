//! Object stores, damaged stores and large revisions.

mod archives;
mod copies;
mod damage;
mod delays;
mod deletions;
mod emergency;
mod extra;
mod growth;
mod keys_workload;
mod object_stores;
mod real_stores;
mod recorder_check;
mod replay;
mod replica;
mod restorable;
mod retries;
mod verify;
