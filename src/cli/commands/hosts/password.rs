//! `quorate host rotate-password`.

use std::time::Duration;

use clap::Args;
use quorate_plan::{
    auth::ADMIN,
    status::{ConditionType, Reason},
};
use quorate_standalone::hosts::admin::{Admin, Survey};

use crate::cli::{
    Dir,
    client::hosts::until_observed,
    ui::{
        exit::{self, CommandError},
        timeout::{AlwaysWaits, duration},
    },
};

pub(super) const EXAMPLES: &str = "\
Examples:
  # Replace the passwords that a forgotten host knows
  quorate host rotate-password";

/// The arguments of `quorate host rotate-password`.
#[derive(Debug, Args)]
pub(crate) struct RotatePasswordArgs {
    #[command(flatten)]
    pub(super) dir: Dir,
    /// How long to wait until etcd has the new passwords, such as 90s or 5m. The agents continue after a timeout.
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    always_waits: AlwaysWaits,
}

pub(super) async fn run(admin: &Admin, args: &RotatePasswordArgs) -> Result<(), CommandError> {
    let generation = admin.rotate_password().await?.cluster.generation;
    until_observed(admin, args.timeout, async |survey| is_rotated(survey, generation)).await?;

    let survey = admin.survey_with_retries().await?;
    admin.distribute_credentials(&survey.replica, &admin.status(&survey).await?)?;
    exit::print(&format!(
        "the new password of {ADMIN} is in {}; keep a copy with your backups\n\
         generated user passwords have changed too; passwords from password.file have not\n",
        admin.dir.login().join("password").display()
    ))
}

fn is_rotated(Survey { replica, leader }: &Survey, generation: i64) -> bool {
    let Ok((_, status)) = leader else {
        return false;
    };

    let users = status.reason(ConditionType::AuthReady);
    !replica.state.is_password_pending()
        && status.observed_generation >= Some(generation)
        && !matches!(users, Some(Reason::Changing | Reason::NotRead | Reason::RoleMissing))
}
