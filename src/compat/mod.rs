//! Functions that exist only because the library has released their signatures.

pub(crate) mod backup_pod;
