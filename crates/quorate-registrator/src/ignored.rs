//! The reasons why ports and containers are not registered.

/// The reason why a port or a whole container is not registered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ignored {
    /// The text that follows `ignored: ID` in the log. Where gliderlabs/registrator has the same case, the
    /// wording is the same, such as `no published ports`.
    pub what: String,
    /// Whether to log a warning, because the user probably expects the port to be registered.
    pub warn: bool,
}

impl Ignored {
    pub(super) fn info(description: impl Into<String>) -> Self {
        Self { what: description.into(), warn: false }
    }

    pub(super) fn warning(description: impl Into<String>) -> Self {
        Self { what: description.into(), warn: true }
    }
}
