//! The arguments of `quorate restore --prefix`.

use clap::Args;

/// The arguments that restore one prefix instead of the whole cluster.
#[derive(Debug, Args)]
pub struct PrefixArgs {}
