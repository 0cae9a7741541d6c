//! Settles the configuration of the first member of restored data, for platforms on which a command restores without a
//! reconciler. The command only runs the trials that [`next`] asks for.

use jiff::Timestamp;

use crate::{
    configuration,
    review::{Review, review},
    transport::Transport,
    world::{ConfigurationRecord, MemberConfig, TrialError, World},
};

/// What a restore does next.
#[derive(Debug)]
pub enum Next {
    /// Run a trial of this configuration, and ask again.
    Try(MemberConfig),
    /// Create the member.
    Create(Seed),
    /// No configuration has passed its trial. This is the error of the preferred one.
    Fail(TrialError),
}

/// The first member of restored data, whose configuration has passed a trial.
#[derive(Debug)]
pub struct Seed {
    /// The configuration, without the CAs that the member trusts.
    pub config: MemberConfig,
    /// The record that the restored cluster keeps.
    pub configurations: ConfigurationRecord,
    /// Why the member does not get the spec's configuration.
    pub fallback_cause: Option<String>,
}

impl Seed {
    /// Returns what the member is built from. Its CAs may come from the backup, so they are unknown during the trial.
    pub fn config_with(&self, transport: Transport) -> MemberConfig {
        let mut config = self.config.clone();
        config.template.transport = transport;
        config
    }

    /// Returns the line for the summary of the restore, unless the member gets the spec's configuration.
    pub fn note(&self) -> Option<(String, String)> {
        let cause = self.fallback_cause.as_ref()?;
        Some(("spec".into(), format!("replaced by the known-good configuration for this restore: {cause}")))
    }
}

/// Returns the next step, given the results of the trials that earlier calls have asked for.
pub fn next(world: &World, transport: Transport, trials: &[Result<(), TrialError>], now: Timestamp) -> Next {
    let mut first_error = None;
    for (index, config) in configuration::for_restore(world, transport).into_iter().enumerate() {
        match trials.get(index) {
            None => return Next::Try(config),
            Some(Ok(())) => return Next::Create(seed(world, config, first_error, now)),
            Some(Err(error)) => first_error = first_error.or(Some(error)),
        }
    }

    let unknown = || TrialError::Unknown("there is no configuration to try".into());
    Next::Fail(first_error.cloned().unwrap_or_else(unknown))
}

fn seed(world: &World, config: MemberConfig, first_error: Option<&TrialError>, now: Timestamp) -> Seed {
    // A missing record has to be derived now, because the restore retires the members.
    let configurations = match review(world, now) {
        Review::Record(record) => record,
        Review::Done | Review::Try(_) => world.configurations.clone(),
    };

    let is_from_spec = config.version == world.desired.version && config.options == world.desired.options;
    let fallback_cause = if is_from_spec {
        None
    } else {
        Some(first_error.map_or("the edit was rejected".into(), ToString::to_string))
    };

    Seed { config, configurations, fallback_cause }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::builder::*;

    #[test]
    fn a_restore_gets_the_first_configuration_that_passes_its_trial() {
        let world = cluster(3, 3).with(|world| world.desired.options.snapshot_count = Some(7));
        let after =
            |trials: &[Result<(), TrialError>]| match next(&world, Transport::default(), trials, ago(0)) {
                Next::Try(config) => format!("try {:?}", config.options.snapshot_count),
                Next::Create(seed) => {
                    format!("{:?} {:?}", seed.config.options.snapshot_count, seed.fallback_cause)
                }
                Next::Fail(error) => error.to_string(),
            };
        let rejected = |cause: &str| Err(TrialError::Rejected(cause.into()));

        assert_eq!(after(&[]), "try Some(7)");
        assert_eq!(after(&[Ok(())]), "Some(7) None");
        assert_eq!(after(&[rejected("typo")]), "try None");
        assert_eq!(after(&[rejected("typo"), Ok(())]), r#"None Some("typo")"#);
        assert_eq!(after(&[rejected("typo"), rejected("no binary")]), "typo");
    }
}
