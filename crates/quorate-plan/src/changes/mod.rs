//! How one member is started, changed or taken down: what several rules share.

pub mod admission;
pub mod departure;
pub mod founding;
pub mod recipe;
pub mod recreate;
pub mod roll;
pub mod start;
pub mod storage_replacement;
pub mod surplus;
pub mod timing;
pub mod tls_migration;
pub mod trust;
pub mod upgrade;
