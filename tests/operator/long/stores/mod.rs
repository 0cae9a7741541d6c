//! The long suite `stores`.

mod gitops;
