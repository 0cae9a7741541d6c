//! What `explain` and `export` read from a cluster in local mode or on hosts, which they observe themselves.

use quorate_plan::{Member, status::ClusterStatus};
use quorate_reconciler::Observed;
use quorate_standalone::{
    access::ClusterAccess,
    hosts::admin::Admin,
    supervisor::{Members, binaries::Binaries, cluster_dir::ClusterDir},
};
use quorate_util::files;

use super::local::check_running;
use crate::cli::ui::exit::CommandError;

/// A cluster that a command can observe without its reconciler.
pub(crate) trait Direct: ClusterAccess {
    /// Observes the cluster without changing it, and also returns the last published status.
    async fn observed_and_shown(&self) -> Result<(Observed, Option<ClusterStatus>), CommandError>;

    /// Returns why nothing carries out a decision now, if no reconciler is running.
    async fn missing_reconciler(&self) -> Option<String>;

    /// Returns the etcd flags that a member would start with.
    async fn flags_of(&self, member: &Member) -> Result<Option<Vec<String>>, CommandError>;
}

impl Direct for ClusterDir {
    async fn observed_and_shown(&self) -> Result<(Observed, Option<ClusterStatus>), CommandError> {
        // An unreadable status is treated as a missing status.
        let reported = files::read_yaml(&self.status()).ok().flatten();
        Ok((self.observed().await?, reported))
    }

    async fn missing_reconciler(&self) -> Option<String> {
        check_running(self).err().map(|error| error.to_string())
    }

    async fn flags_of(&self, member: &Member) -> Result<Option<Vec<String>>, CommandError> {
        Ok(Members::new(self.clone(), Binaries::default()).flags(&member.name)?)
    }
}

impl Direct for Admin {
    async fn observed_and_shown(&self) -> Result<(Observed, Option<ClusterStatus>), CommandError> {
        let survey = self.survey().await?;
        let reported = survey.leader.ok().map(|(_, status)| status);
        Ok((self.probe(&survey.replica).await?, reported))
    }

    async fn missing_reconciler(&self) -> Option<String> {
        self.survey().await.ok()?.leader.err()
    }

    async fn flags_of(&self, member: &Member) -> Result<Option<Vec<String>>, CommandError> {
        let survey = self.survey().await?;
        let host = survey.replica.state.host(&member.node)?;
        Ok(self.flags(host, &member.name).await)
    }
}
