//! The released names of methods that have been renamed.

use std::path::Path;

use crate::layout::BackupLocation;
use crate::log::SegmentName;
use crate::{EtcdBinaries, PastState, TemporaryEtcd, ToolError};

impl EtcdBinaries {
    #[doc(hidden)]
    pub fn beside(etcd: &Path) -> Result<Self, ToolError> {
        Self::locate(etcd)
    }
}

impl TemporaryEtcd {
    #[doc(hidden)]
    pub async fn end(self) -> Result<(), ToolError> {
        self.stop().await
    }
}

impl BackupLocation {
    #[doc(hidden)]
    pub fn life(&self) -> &str {
        self.timeline_dir()
    }

    #[doc(hidden)]
    pub fn of_folder(folder: &str) -> Option<Self> {
        Self::of_dir(folder)
    }
}

impl SegmentName {
    #[doc(hidden)]
    pub fn folder(life: &str) -> String {
        Self::dir(life)
    }
}

impl PastState {
    #[doc(hidden)]
    pub async fn end(self) -> Result<(), ToolError> {
        self.stop().await
    }
}
