//! Tries the first member of a new or restored cluster, before anything is created or retired.

use std::fs;

use jiff::Timestamp;
use quorate_plan::{
    Desired, EtcdVersion, MemberTemplate, Review, Side, Transport, TrialError, World,
    configuration::{self, ConfigurationRecord, MemberConfig},
    review,
    transport::Listen,
};
use quorate_util::files;

use super::{
    Members, binaries::Binaries, cluster_dir::ClusterDir, manifest::effective_spec, state::RecordFile,
    work_dir::WorkDir,
};

/// The configuration that has passed its trial for the first member of restored data.
#[derive(Debug)]
pub(crate) struct Choice {
    config: MemberConfig,
    /// The record that the restored cluster keeps.
    pub configurations: ConfigurationRecord,
    /// The line for the summary of the restore, if this is not the spec's configuration.
    pub note: Option<(String, String)>,
}

impl Choice {
    /// Returns the first of the [`configs`] that passes `trial`, or else the error of the first.
    pub async fn first_passing(
        world: &World,
        trial: impl AsyncFn(&MemberTemplate) -> Result<(), TrialError>,
    ) -> Result<Self, TrialError> {
        let mut first_error = None;
        for config in configs(world) {
            if let Err(error) = trial(&config).await {
                first_error.get_or_insert(error);
                continue;
            }

            return Ok(Self::new(world, config, first_error));
        }

        Err(first_error.unwrap_or_else(|| TrialError::Unknown("there is no configuration to try".into())))
    }

    fn new(world: &World, config: MemberConfig, spec_error: Option<TrialError>) -> Self {
        // A missing record has to be derived now, because the restore retires the members.
        let configurations = match review(world, Timestamp::now()) {
            Review::Record(record) => record,
            Review::Done | Review::Try(_) => world.configurations.clone(),
        };

        let is_from_spec = config.version == world.desired.version && config.options == world.desired.options;
        let note = (!is_from_spec).then(|| {
            let cause = spec_error.map_or("the edit was rejected".into(), |error| error.to_string());
            ("spec".into(), format!("replaced by the known-good configuration for this restore: {cause}"))
        });

        Self { config, configurations, note }
    }

    pub fn version(&self) -> EtcdVersion {
        self.config.version
    }

    /// Returns the member's template. Its CAs may come from the backup, so they are unknown during the trial.
    pub fn with_transport(&self, transport: Transport) -> MemberTemplate {
        MemberTemplate { transport, ..MemberTemplate::clone(&self.config) }
    }
}

/// Returns what the first member of restored data may get, in order of preference.
pub(crate) fn configs(world: &World) -> Vec<MemberConfig> {
    configuration::for_restore(world, listeners(&world.desired))
}

/// Returns the transport of a first member, without the CAs that it trusts.
pub(crate) fn listeners(desired: &Desired) -> Transport {
    let mut transport = Transport::default();
    for side in Side::ALL.into_iter().filter(|side| desired.tls.get(*side).under_tls()) {
        let accepts_plaintext = side == Side::Client && desired.client_plaintext;
        transport.get_mut(side).listen = if accepts_plaintext { Listen::Both } else { Listen::Tls };
    }
    transport
}

/// Returns the template to try for a cluster in which no member of Quorate has served yet.
pub(crate) fn initial_template(record: &RecordFile) -> Result<MemberTemplate, TrialError> {
    let desired = effective_spec(record, &[]).map_err(TrialError::Rejected)?;
    Ok(configuration::assumed(&desired, &ConfigurationRecord::default(), listeners(&desired)))
}

/// Checks that etcd serves on this machine with the spec of a cluster that has no members yet.
///
/// # Errors
/// Returns why etcd does not serve.
pub async fn try_spec(dir: &ClusterDir, binaries: &Binaries, record: &RecordFile) -> Result<(), TrialError> {
    try_template(dir, binaries, &initial_template(record)?).await
}

/// Runs the trial of a new member in `dir`, and waits for its result.
pub(crate) async fn try_template(
    dir: &ClusterDir,
    binaries: &Binaries,
    template: &MemberTemplate,
) -> Result<(), TrialError> {
    // A dry run does not create the cluster directory.
    let path = if files::exists(dir.root()).map_err(unknown)? {
        dir.trial_dir()
    } else {
        tempfile::tempdir().map_err(unknown)?.keep()
    };
    let work = WorkDir::begin_when_unlocked(path).await.map_err(unknown)?;

    // As deep as a member's directory, because a flag may name a file by a relative path.
    let working_dir = work.path().join("member");
    fs::create_dir(&working_dir).map_err(unknown)?;

    let members = Members::new(dir.clone(), binaries.clone());
    let command = members.trial_command(template, &working_dir)?;
    Box::pin(members.trials.run_to_end(&command, Some(&working_dir))).await
}

fn unknown(error: impl std::error::Error) -> TrialError {
    TrialError::Unknown(format!("cannot prepare a trial: {error}"))
}
