//! The commands that request a change: `scale`, `replace`, `restart`, `rotate-certificates` and `join`.

use quorate_plan::{Side, join::JoinRequest};
use quorate_standalone::hosts::admin::Admin;

use super::kubernetes::KubernetesClient;
use crate::cli::{
    Target, WaitArgs,
    args::target::Location,
    client::{
        Client, Poll, Receipt, Request,
        outcome::{Baseline, Goal, Outcome},
        wait,
    },
    ui::{
        exit::{self, CommandError},
        progress::WaitNotice,
    },
};

impl Target {
    /// Returns the client for the cluster. `name` selects an EtcdCluster on Kubernetes.
    pub(crate) async fn client(&self, name: Option<&str>) -> Result<Box<dyn Client>, CommandError> {
        Ok(match self.location() {
            Location::Local(dir) => Box::new(dir),
            Location::Hosts(dir) => Box::new(Admin::open(dir)?),
            Location::Kubernetes => Box::new(KubernetesClient::new(self, name).await?),
        })
    }
}

/// Submits a request to a cluster and, with `--wait`, waits until it is complete.
pub(crate) async fn run(
    target: &Target,
    cluster: Option<&str>,
    request: Request,
    args: &WaitArgs,
) -> Result<(), CommandError> {
    let notice = WaitNotice::start(target.location().awaited());
    let mut client = target.client(cluster).await?;
    let request = client.resolve(request).await?;
    let Some(Accepted { warnings, rotated, baseline }) = check(client.as_mut(), &request, args.wait).await?
    else {
        return exit::print("nothing to do: the migration has already ended as requested\n");
    };

    let receipt = Receipt { rotated, baseline, ..client.submit(&request, args).await? };
    drop(notice);

    exit::print(&format!("{}\n", confirmation(&request, &receipt, args.wait)))?;
    if let Some(note) = &receipt.note {
        exit::print(&format!("{note}\n"))?;
    }
    for warning in &warnings {
        exit::print(&format!("warning: {warning}\n"))?;
    }

    let Some(deadline) = args.deadline() else {
        return Ok(());
    };
    wait::until_done(client.as_mut(), &request, &receipt, deadline).await
}

/// What is known about a request that may be submitted.
#[derive(Default)]
struct Accepted {
    warnings: Vec<String>,
    /// See [`Receipt::rotated`].
    rotated: Vec<(Side, Option<String>)>,
    baseline: Baseline,
}

/// Checks the preconditions of a request on any platform. Returns `None` if the request is already fulfilled.
async fn check(
    client: &mut dyn Client,
    request: &Request,
    waits: bool,
) -> Result<Option<Accepted>, CommandError> {
    client.check_actor(waits).await?;

    // A migration ends only once, so a request may be unnecessary or too late.
    if let Request::Join(_) = request {
        let receipt = Receipt::default();
        let poll = Poll { reversal: None, ..client.poll(request, &receipt).await? };
        if Goal::Request(request, &receipt).outcome(&poll)? == Outcome::Done {
            return Ok(None);
        }
    }

    match client.situation(request).await {
        Ok(situation) => {
            let warnings = situation.check(request).map_err(|error| CommandError::refused(&[error]))?;
            let baseline = Baseline::new(situation.spec.size, &situation.status);
            Ok(Some(Accepted { warnings, rotated: situation.rotated(), baseline }))
        }
        Err(error) if matches!(request, Request::RotateCertificates) => Err(error),
        // The other requests need no status, and may be what repairs the cluster.
        Err(_) => Ok(Some(Accepted::default())),
    }
}

fn confirmation(request: &Request, receipt: &Receipt, waits: bool) -> String {
    match request {
        Request::Scale(size) => {
            let (cluster, before) = &receipt.resized;
            format!("cluster {cluster}: size {before} → {size}")
        }
        Request::Replace(name) => format!("member {name} will be replaced by a new member"),
        Request::Restart(Some(name)) => format!("member {name} will be restarted"),
        Request::Restart(None) => {
            let names: Vec<_> = receipt.members.iter().map(|name| name.0.as_str()).collect();
            format!("members {} will be restarted one at a time", names.join(", "))
        }
        Request::RotateCertificates => {
            let (description, cas) = match &receipt.rotated[..] {
                [(side, _)] => (format!("a rotation of the {side} CA only"), "CA"),
                _ => ("a CA rotation".to_owned(), "CAs"),
            };
            let advice = if waits {
                ""
            } else {
                "\nfollow the progress with `quorate status`"
            };
            format!(
                "requested {description}: a rolling restart adds the new {cas}, certificates are reissued, and a second \
                 rolling restart removes the old {cas}{advice}"
            )
        }
        Request::Join(JoinRequest::Finish) => {
            "the source members will be removed once all new members are ready".to_owned()
        }
        Request::Join(JoinRequest::Abandon) => "the new members will be removed".to_owned(),
    }
}
