//! The client for a cluster on hosts. It queries the agents, and sends requests to the leading agent.

use std::time::Duration;

use async_trait::async_trait;
use quorate_plan::{
    MemberName, Policy, Side,
    status::{ClusterStatus, ConditionType},
};
use quorate_standalone::hosts::{
    ChangeRequest,
    admin::{Admin, Survey},
    host_dir::AGENT,
    stored_state::StoredState,
};

use super::{
    Actor, Client, Poll, Receipt, Request, Situation, outcome::Goal, rotation_note, spec_size, wait,
};
use crate::cli::{
    WaitArgs,
    ui::{
        exit::{self, CommandError},
        timeout::Deadline,
    },
};

/// How long a waiting command keeps quiet about the lack of a leading agent, which is normal during an election.
const ELECTION_TIME: Duration = Duration::from_secs(15);

#[async_trait(?Send)]
impl Client for Admin {
    fn actor(&self) -> Actor {
        Actor { name: "the agents", poll_interval: Duration::from_millis(200) }
    }

    async fn check_actor(&mut self, _: bool) -> Result<(), CommandError> {
        check_leader(self).await
    }

    async fn status(&mut self) -> Result<ClusterStatus, CommandError> {
        let survey = self.survey().await?;
        if let Err(error) = &survey.leader {
            exit::note(&format!("{error}; showing the status as observed from this machine"));
        }
        // A leading agent reports the others that are too old, but not itself.
        if let Err(error) = check_leading_agent(self, &survey).await {
            exit::warn(&error.to_string());
        }
        let status = Admin::status(self, &survey).await?;

        // During a CA rotation, `quorate up` would return only after the old CA is gone.
        if survey.leader.is_ok()
            && status.joining().is_none()
            && let Err(error) = self.distribute_credentials(&survey.replica, &status)
        {
            exit::note(&format!("warning: cannot update the credentials of the users: {error}"));
        }

        Ok(status)
    }

    async fn resolve(&mut self, mut request: Request) -> Result<Request, CommandError> {
        if let Request::Replace(name) | Request::Restart(Some(name)) = &mut request {
            let state = self.survey().await?.replica.state;
            if let Some(member) = member_on_host(&state, name) {
                *name = member;
            }
        }
        Ok(request)
    }

    async fn situation(&mut self, request: &Request) -> Result<Situation, CommandError> {
        let survey = self.survey().await?;
        let mut status = Admin::status(self, &survey).await?;
        let state = &survey.replica.state;

        if let Request::RotateCertificates = request {
            // The status can lag behind the loss of a host.
            let members = self.observe(&survey.replica).await?.members;
            let reports = members.iter().filter_map(|member| member.report.as_ref());
            status.ready_members = reports.map(|report| i64::from(report.ready)).sum();
        }

        let is_adopting = state.members.iter().any(|member| member.manual_peer_url.is_some());
        Ok(Situation { is_adopting, ..Situation::new(state.cluster.spec.clone(), status) })
    }

    async fn submit(&mut self, request: &Request, _: &WaitArgs) -> Result<Receipt, CommandError> {
        let survey = self.survey().await?;
        let StoredState { cluster, members, .. } = &survey.replica.state;
        let mut receipt = Receipt {
            resized: (cluster.name.clone(), cluster.spec.size),
            generation: cluster.generation,
            ..Receipt::default()
        };

        let change = match request {
            Request::Scale(size) => {
                let size = spec_size(*size);
                if size != cluster.spec.size {
                    receipt.note = Some(format!(
                        "set spec.size to {size} in your manifest too, or the next `quorate up -f` reverts it"
                    ));
                }
                ChangeRequest::Scale(size)
            }
            Request::Replace(name) => ChangeRequest::Replace(name.clone()),
            Request::Restart(name) => {
                receipt.members = match name {
                    Some(name) => vec![name.clone()],
                    None => members.iter().map(|member| member.name.clone()).collect(),
                };
                ChangeRequest::Restart(receipt.members.clone())
            }
            Request::RotateCertificates => {
                receipt.note = describe_rotation(self, &survey.replica.state);
                ChangeRequest::Rotate
            }
            Request::Join(request) => ChangeRequest::Join(*request),
        };

        self.request_change(change).await?;
        Ok(receipt)
    }

    async fn poll(&mut self, request: &Request, receipt: &Receipt) -> Result<Poll, CommandError> {
        let (survey, poll) = read(self, Duration::ZERO).await?;
        // Clients must get the new CA before the rotation ends.
        if matches!(request, Request::RotateCertificates) && survey.leader.is_ok() {
            self.distribute_credentials(&survey.replica, &poll.status)?;
        }

        let StoredState { cluster, members, .. } = &survey.replica.state;
        let pending = members
            .iter()
            .any(|member| member.restart && receipt.members.contains(&member.name));

        // A host's copy of the cluster state may be older than the request.
        let reversal = if cluster.generation > receipt.generation {
            request.reversal_by_size(cluster.spec.size)
        } else {
            None
        };
        Ok(Poll { pending, reversal, ..poll })
    }
}

/// Fails if no agent responds or the leading agent is too old, and warns if none leads. A request then waits for an
/// election before it fails.
pub(crate) async fn check_leader(admin: &Admin) -> Result<(), CommandError> {
    let survey = admin.survey().await?;
    if let Err(error) = &survey.leader {
        exit::warn(&format!("{error}, so nothing changes the cluster until one is elected"));
    }
    check_leading_agent(admin, &survey).await
}

async fn check_leading_agent(admin: &Admin, survey: &Survey) -> Result<(), CommandError> {
    if let Ok((host, _)) = &survey.leader {
        admin.check_agent(host).await?;
    }
    Ok(())
}

/// Returns the member on the host called `name`, unless a member has that name too.
fn member_on_host(state: &StoredState, name: &MemberName) -> Option<MemberName> {
    if state.members.iter().any(|member| member.name == *name) {
        return None;
    }

    let host = state.host(&name.0).ok()?;
    state.member_on(host).map(|member| member.name.clone())
}

fn describe_rotation(admin: &Admin, state: &StoredState) -> Option<String> {
    let mut files = format!("{AGENT}/tls and {AGENT}/users on each host");
    if !admin.dir.is_of_agent() {
        files += &format!(
            ", and in {} during --wait and whenever you run `quorate status`",
            admin.dir.root().display()
        );
    }

    let mut lines = Vec::from_iter(rotation_note(&state.cluster.spec, Policy::hosts(), &files));
    if Side::ALL.into_iter().any(|side| state.trusts_own_ca(side)) {
        lines.push(
            "warning: CAs that Quorate manages replace your own CA, whose certificates stop working"
                .to_owned(),
        );
    }

    if lines.is_empty() { None } else { Some(lines.join("\n")) }
}

/// Waits for the outcome of a change that only exists on hosts. `pending` tells whether the cluster state has work left.
pub(crate) async fn until_reached(
    admin: &Admin,
    deadline: Deadline,
    goal: Goal<'_>,
    pending: impl Fn(&StoredState) -> bool,
) -> Result<(), CommandError> {
    wait::follow(&admin.actor(), deadline, async || {
        let (survey, mut poll) = read(admin, ELECTION_TIME.min(deadline.remaining())).await?;
        poll.pending = pending(&survey.replica.state);
        let outcome = goal.outcome(&poll)?;
        Ok((poll.status, outcome))
    })
    .await
}

/// Polls until the status reflects the latest spec and `done` returns true.
pub(crate) async fn until(
    admin: &Admin,
    deadline: Deadline,
    done: impl Fn(&StoredState, &ClusterStatus) -> bool,
) -> Result<(), CommandError> {
    wait::follow(&admin.actor(), deadline, async || {
        let (survey, Poll { status, current, .. }) =
            read(admin, ELECTION_TIME.min(deadline.remaining())).await?;
        let done = current && done(&survey.replica.state, &status);
        Ok((status, done))
    })
    .await
}

/// Like [`until`], for a result that the status does not show. Prints nothing at the end.
pub(crate) async fn until_observed(
    admin: &Admin,
    timeout: Duration,
    done: impl AsyncFn(&Survey) -> bool,
) -> Result<(), CommandError> {
    let deadline = Deadline::after(timeout);
    let poll = async || {
        let (survey, Poll { status, .. }) = read(admin, ELECTION_TIME.min(deadline.remaining())).await?;
        Ok((status, done(&survey).await))
    };
    wait::show_progress(&admin.actor(), deadline, poll).await.map(drop)
}

/// Reads the status, after waiting up to `timeout` for an agent to lead.
async fn read(admin: &Admin, timeout: Duration) -> Result<(Survey, Poll), CommandError> {
    let survey = admin.await_leader(timeout).await?;
    let status = admin.status(&survey).await?;

    let cluster = &survey.replica.state.cluster;
    let current = status.observed_generation == Some(cluster.generation)
        && status.cluster_id == cluster.record.cluster_id.map(|id| id.to_string());

    let rejections = if survey.leader.is_ok() && !status.holds(ConditionType::Ready) {
        status.rejections.clone()
    } else {
        Vec::new()
    };

    Ok((survey, Poll { status, current, pending: false, rejections, reversal: None }))
}
