//! `quorate host drain` and `quorate host undrain`.

use std::time::Duration;

use clap::Args;
use quorate_standalone::hosts::admin::Admin;

use super::HostArgs;
use crate::cli::{
    Dir,
    client::{
        hosts::{until_observed, until_reached},
        outcome::Goal,
    },
    ui::{
        exit::{self, CommandError},
        timeout::{AlwaysWaits, duration},
    },
};

/// The arguments of `quorate host drain`.
#[derive(Debug, Args)]
pub(crate) struct DrainArgs {
    #[command(flatten)]
    pub(super) dir: Dir,
    /// The name of the host.
    name: String,
    /// How long to wait until the member has stopped, such as 90s or 5m. The drain continues after a timeout.
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = duration)]
    timeout: Duration,
    #[command(flatten)]
    always_waits: AlwaysWaits,
}

/// Drains a host. Always waits, because the next step of a script is a reboot.
pub(super) async fn drain(
    admin: &Admin,
    DrainArgs { name, timeout, .. }: &DrainArgs,
) -> Result<(), CommandError> {
    let state = admin.survey().await?.replica.state;
    let host = state.host(name)?;
    admin.drain(&state, host).await?;

    until_observed(admin, *timeout, async |survey| {
        let handed_over = survey.leader.as_ref().is_ok_and(|(leader, _)| leader.name != *name);
        handed_over && admin.has_stopped(host).await
    })
    .await?;

    exit::print(&format!(
        "host {name} is drained and can be rebooted; afterwards, run `quorate host undrain {name}`\n"
    ))
}

pub(super) async fn undrain(
    admin: &Admin,
    HostArgs { name, wait, .. }: &HostArgs,
) -> Result<(), CommandError> {
    admin.undrain(name).await?;
    exit::print(&format!("host {name} is no longer drained\n"))?;

    let Some(deadline) = wait.deadline() else {
        return Ok(());
    };
    until_reached(admin, deadline, Goal::Undrain(name), |_| false).await
}
