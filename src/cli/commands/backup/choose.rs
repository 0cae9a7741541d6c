//! `quorate backup choose`: settles which history of a cluster a restore uses.

use clap::Args;
use quorate_api::{BackupPolicy, BackupStore};
use quorate_backup::{
    ChooseError, choose_timeline, format::layout::Owner, newest_timeline, pod, store::Store,
    timeline::TimelineId,
};
use quorate_plan::ClusterId;
use quorate_standalone::{access::ClusterAccess, backups::reachable_url};

use super::store::StoreArgs;
use crate::cli::{
    ClusterArgs,
    ui::exit::{self, CommandError, ExitCode},
};

pub(super) const EXAMPLES: &str = "\
Examples:
  # Make a restore use the backups of the running cluster demo
  quorate backup choose demo -n prod

  # Choose the history of a cluster that is lost
  quorate backup choose --store s3://etcd --of demo --timeline 5ec4d3e1a294645";

/// The arguments of `quorate backup choose`.
#[derive(Debug, Args)]
pub(crate) struct ChooseArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// The timeline, as `quorate backup list` shows it. Defaults to the cluster's own timeline.
    #[arg(long, value_name = "ID")]
    timeline: Option<TimelineId>,
    /// The backup store. Defaults to the store in spec.backup.
    #[arg(long = "store", value_name = "URL")]
    url: Option<String>,
    /// The cluster that the backups were taken from. Use NAME alone for a cluster in local mode or on hosts.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: Option<String>,
    #[command(flatten)]
    store: StoreArgs,
}

impl ChooseArgs {
    /// Returns the URL of a store that is used without a cluster, with the settings in the environment, and the name.
    pub(crate) fn direct(&self) -> Option<(&str, &str)> {
        if self.store.has_secret() || self.which.cluster.is_some() {
            return None;
        }
        self.url.as_deref().zip(self.of.as_deref())
    }

    /// Returns the store that the flags select, or else the store of `policy`.
    pub(crate) fn store(&self, policy: Option<&BackupPolicy>) -> Result<BackupStore, CommandError> {
        self.store.store(self.url.as_deref(), policy)
    }

    /// Returns the command line with which a Pod of the cluster `cluster_name` records the choice.
    pub(crate) fn in_pod(&self, store: &BackupStore, cluster_name: &str) -> Vec<String> {
        let mut arguments = vec![
            "backup".to_owned(),
            "choose".to_owned(),
            format!("--store={}", store.address(pod::VOLUME)),
            format!("--of={}", self.of.as_deref().unwrap_or(cluster_name)),
        ];
        arguments.extend(self.timeline.map(|timeline| format!("--timeline={timeline}")));
        arguments
    }
}

/// Records the choice in the store of a cluster in local mode or on hosts.
pub(crate) async fn for_cluster(cluster: &impl ClusterAccess, args: &ChooseArgs) -> Result<(), CommandError> {
    let record = cluster.read_record().await?;
    let url = reachable_url(cluster, &args.store(record.spec.backup.as_ref())?).await?;
    let owner = args.of.as_ref().unwrap_or(&record.name);
    for_store(&url, owner, record.record.cluster_id, args).await
}

/// Records the choice in a store.
pub(crate) async fn for_store(
    url: &str,
    owner: &str,
    cluster_id: Option<ClusterId>,
    args: &ChooseArgs,
) -> Result<(), CommandError> {
    let store = Store::open(url, &pod::settings()?)?;
    let owner = Owner::named(owner);
    let timeline = match (args.timeline, cluster_id) {
        (Some(timeline), _) => timeline,
        (None, Some(id)) => newest_timeline(&store, &owner, id).await?.unwrap_or(id.into()),
        (None, None) => {
            return Err(CommandError::refused(&["pass --timeline with an ID from `quorate backup list`"]));
        }
    };

    let competitors = choose_timeline(&store, &owner, timeline).await.map_err(|error| {
        let code = match error {
            ChooseError::Store(_) => ExitCode::Failed,
            ChooseError::NotFound(_) => ExitCode::NotFound,
            ChooseError::Drill(_) => ExitCode::Refused,
        };
        CommandError::new(code, format!("{url}: {error}"))
    })?;

    let competitors: String = competitors
        .iter()
        .map(|competitor| format!("timeline {competitor} now counts as a drill\n"))
        .collect();
    exit::print(&format!("{competitors}a restore of cluster {owner} uses timeline {timeline}\n"))
}
