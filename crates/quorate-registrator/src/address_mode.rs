//! Applies the labels with which a container chooses its own address mode and network. Does no I/O.
//!
//! The labels do not start with `SERVICE_`, because any such name may already be in use as an attribute.

// Pure code: see clippy.toml.
#![deny(clippy::disallowed_macros, clippy::disallowed_methods, clippy::disallowed_types)]

use super::{
    container::{Container, quoted},
    ignored::Ignored,
    rules::Rules,
};

pub(super) const MODE_LABEL: &str = "registrator.address-mode";
pub(super) const NETWORK_LABEL: &str = "registrator.network";

/// The options that apply to one container.
pub(super) struct AddressMode {
    pub(super) rules: Rules,
    /// Whether to skip unpublished ports although the container's own address is registered.
    pub(super) published_only: bool,
}

impl AddressMode {
    /// Overrides the flags with a container's labels. `attached` is the container whose networks it uses.
    ///
    /// # Errors
    /// Returns the reason to skip the container if a label is invalid or names a network that it lacks.
    pub(super) fn for_container(
        container: &Container,
        attached: &Container,
        rules: &Rules,
    ) -> Result<Self, Ignored> {
        let network = container.label(NETWORK_LABEL);
        let (internal, published_only) = match container.label(MODE_LABEL) {
            None => (rules.internal || network.is_some(), rules.published_only),
            Some("internal") => (true, false),
            Some("internal-published") => (true, true),
            Some("host") if network.is_none() => (false, false),
            Some("host") => {
                return Err(Ignored::warning(format!(
                    "the labels {MODE_LABEL}=host and {NETWORK_LABEL} cannot be combined; remove one of them"
                )));
            }
            Some(other) => {
                return Err(Ignored::warning(format!(
                    "the label {MODE_LABEL} must be host, internal or internal-published, got {}",
                    quoted(other)
                )));
            }
        };

        if let Some(name) = network
            && !attached.networks.contains_key(name)
        {
            return Err(Ignored::warning(format!(
                "the label {NETWORK_LABEL} names the network {}, but the container is attached to {:?}",
                quoted(name),
                attached.networks.keys()
            )));
        }

        let network = network.map(str::to_owned).or_else(|| rules.network.clone());
        Ok(Self {
            rules: Rules { internal, network, ..rules.clone() },
            published_only: published_only && !attached.uses_host_network(),
        })
    }
}
