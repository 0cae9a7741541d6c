//! The released names of methods that have been renamed.

use std::path::{Path, PathBuf};

use quorate_plan::MemberTemplate;
use quorate_plan::status::ClusterStatus;

use crate::{
    hosts::{
        ChangeRequest, HostsError,
        admin::{Admin, Survey},
        agent::Agent,
        stored_state::{HostEntry, Replica, StoredState},
    },
    local::ProcessPlatform,
    supervisor::{ProcessError, cluster_dir::ClusterDir, state::MemberFile, work_dir::WorkDir},
};

impl Admin {
    #[doc(hidden)]
    pub async fn survey_patiently(&self) -> Result<Survey, HostsError> {
        self.survey_with_retries().await
    }

    #[doc(hidden)]
    pub fn hand_out(&self, replica: &Replica, status: &ClusterStatus) -> Result<(), HostsError> {
        self.distribute_credentials(replica, status)
    }

    #[doc(hidden)]
    pub async fn answers(&self, host: &HostEntry) -> bool {
        self.responds(host).await
    }

    #[doc(hidden)]
    pub async fn wish(&self, change: ChangeRequest) -> Result<StoredState, HostsError> {
        self.request_change(change).await
    }
}

impl Agent {
    #[doc(hidden)]
    pub async fn member_ended(&self) {
        self.wait_for_member_exit().await;
    }
}

impl ProcessPlatform {
    #[doc(hidden)]
    pub fn folder(&self) -> &ClusterDir {
        self.dir()
    }
}

impl MemberFile {
    #[doc(hidden)]
    pub fn recipe(&self) -> MemberTemplate {
        self.template()
    }
}

impl WorkDir {
    #[doc(hidden)]
    pub async fn begin_in_turn(dir: PathBuf) -> Result<Self, ProcessError> {
        Self::begin_when_unlocked(dir).await
    }

    #[doc(hidden)]
    pub fn folder(&self) -> &Path {
        self.path()
    }
}
