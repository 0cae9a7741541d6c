//! What is not registered.

/// A port, or a whole container, that is not registered, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ignored {
    /// What, in the words of the original: `no published ports`, `port 80 not published on host`, ….
    pub what: String,
    /// Whether a person should hear of it: what they asked for can't be done.
    pub warn: bool,
}

impl Ignored {
    pub(super) fn quiet(what: impl Into<String>) -> Self {
        Self { what: what.into(), warn: false }
    }

    pub(super) fn loud(what: impl Into<String>) -> Self {
        Self { what: what.into(), warn: true }
    }
}
