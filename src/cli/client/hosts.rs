//! The client for a cluster on hosts. It queries the agents, and sends requests to the leading agent.

use std::time::Duration;

use async_trait::async_trait;

use super::{Actor, Client, Poll, Receipt, Request, spec_size, wait};
use crate::{
    cli::{
        WaitArgs,
        exit::{self, CommandError},
    },
    hosts::{Wish, admin::Admin, register::Register},
    plan::status::ClusterStatus,
};

#[async_trait(?Send)]
impl Client for Admin {
    fn actor(&self) -> Actor {
        Actor { name: "the agents", poll_interval: Duration::from_millis(200) }
    }

    async fn status(&mut self) -> Result<ClusterStatus, CommandError> {
        let survey = self.survey().await?;
        if let Err(why) = &survey.engine {
            exit::note(&format!("{why}; showing the status as observed from this machine"));
        }
        Ok(Admin::status(self, &survey).await?)
    }

    async fn submit(&mut self, request: &Request, _: &WaitArgs) -> Result<Receipt, CommandError> {
        let Register { cluster, members, .. } = self.survey().await?.replica.register;
        let mut receipt = Receipt { resized: (cluster.name, cluster.spec.size), ..Receipt::default() };
        let wish = match request {
            Request::Scale(size) => Wish::Scale(spec_size(*size)),
            Request::Replace(name) => Wish::Replace(name.clone()),
            Request::Restart(name) => {
                receipt.members = match name {
                    Some(name) => vec![name.clone()],
                    None => members.into_iter().map(|member| member.name).collect(),
                };
                Wish::Restart(receipt.members.clone())
            }
            Request::RotateCertificates => Wish::Rotate,
            Request::Join(request) => Wish::Join(*request),
        };
        self.wish(wish).await?;
        Ok(receipt)
    }

    async fn poll(&mut self, _: &Request, receipt: &Receipt) -> Result<Poll, CommandError> {
        let (Register { members, .. }, poll) = read(self).await?;
        let pending = members.iter().any(|member| member.restart && receipt.members.contains(&member.name));
        Ok(Poll { pending, ..poll })
    }
}

/// Waits for a change that only exists on hosts, such as the removal of a host: with `--wait`, polls until
/// the status reflects the latest spec and `done` returns true.
pub(in crate::cli) async fn until(
    admin: &Admin,
    args: &WaitArgs,
    done: impl Fn(&Register, &ClusterStatus) -> bool,
) -> Result<(), CommandError> {
    wait::follow(&admin.actor(), args, async || {
        let (register, Poll { status, current, .. }) = read(admin).await?;
        let done = current && done(&register, &status);
        Ok((status, done))
    })
    .await
}

async fn read(admin: &Admin) -> Result<(Register, Poll), CommandError> {
    let survey = admin.survey_patiently().await?;
    let status = admin.status(&survey).await?;
    let register = survey.replica.register;
    let current = status.observed_generation == Some(register.cluster.generation)
        && status.cluster_id == register.cluster.record.cluster_id.map(|id| id.to_string());
    Ok((register, Poll { status, current, pending: false }))
}
