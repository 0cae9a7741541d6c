//! The released names of methods that have been renamed.

use quorate_api::JoinSpec;

use crate::{Access, JoinError};

impl Access {
    #[doc(hidden)]
    pub fn from_folders(spec: &JoinSpec) -> Result<Self, JoinError> {
        Self::from_dirs(spec)
    }
}
