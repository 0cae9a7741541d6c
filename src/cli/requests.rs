//! The commands that request a change: `scale`, `replace`, `restart`, `rotate-certificates` and `join`.

use super::{
    Target, WaitArgs,
    client::{Receipt, Request, wait},
    exit::{self, CommandError},
};
use crate::plan::join::JoinRequest;

/// Submits a request to a cluster and, with `--wait`, waits until it is complete.
pub(super) async fn run(
    target: &Target,
    cluster: Option<&str>,
    request: Request,
    args: &WaitArgs,
) -> Result<(), CommandError> {
    let mut client = target.client(cluster).await?;
    if args.wait {
        client.check_running()?;
    }
    // A migration ends only once, so a request may be unnecessary or too late.
    if let Request::Join(_) = request {
        let unsent = Receipt::default();
        if request.is_done(&unsent, &client.poll(&request, &unsent).await?)? {
            return exit::print("nothing to do: the migration has already ended as requested\n");
        }
    }
    let receipt = client.submit(&request, args).await?;
    exit::print(&format!("{}\n", confirmation(&request, &receipt)))?;
    if let Some(remark) = receipt.remark {
        exit::print(&format!("{remark}\n"))?;
    }
    wait::until_done(client.as_mut(), &request, &receipt, args).await
}

fn confirmation(request: &Request, receipt: &Receipt) -> String {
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
        Request::RotateCertificates => "requested a CA rotation: a rolling restart adds the new CAs, \
                                        certificates are reissued, and a second rolling restart removes the \
                                        old CAs\nfollow the progress with `quorate status`"
            .to_owned(),
        Request::Join(JoinRequest::Finish) => {
            "the source members will be removed once all new members are ready".to_owned()
        }
        Request::Join(JoinRequest::Abandon) => "the new members will be removed".to_owned(),
    }
}
