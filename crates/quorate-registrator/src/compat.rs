//! The released names of methods that have been renamed.

use crate::tracked_containers::{DesiredKeys, TrackedContainers};

impl TrackedContainers {
    #[doc(hidden)]
    pub fn wish(&self) -> DesiredKeys {
        self.desired_keys()
    }
}
