//! The inspection with which `quorate up` starts a migration.

use quorate_api::manifest::Manifest;
use quorate_join::{Access, Inspection, Joiner};
use quorate_standalone::supervisor::{cluster_dir::ClusterDir, tls::ensure_password};

use crate::cli::ui::exit::CommandError;

/// Inspects the source cluster that the manifest refers to. `local` sets [`Joiner::local`].
pub(crate) async fn inspect_source<'m>(
    manifest: &'m Manifest,
    dir: &ClusterDir,
    local: bool,
) -> Result<(Joiner<'m>, Inspection, Access), CommandError> {
    let spec = manifest.spec.join().cloned().unwrap_or_default();
    let access = Access::from_dirs(&spec)?;
    let source = Inspection::run(&spec.endpoints, &access).await?;

    let password = ensure_password(dir)?;
    let joiner = Joiner { name: &manifest.name, spec: &manifest.spec, password, local };
    Ok((joiner, source, access))
}
