//! `quorate down` on hosts.

use futures::future::join_all;
use quorate_standalone::hosts::{admin::Admin, host_dir::AGENT, stored_state::StoredState};

use crate::cli::{
    commands::{backup::restore::confirm, down::DURING_MIGRATION},
    ui::exit::{self, CommandError, ExitCode},
};

/// Stops the members on all hosts. Always asks for confirmation, because on a host the command could be
/// mistaken for one that affects only that host.
pub(crate) async fn down(admin: &Admin, wipe: bool, yes: bool) -> Result<(), CommandError> {
    let mut state = admin.survey().await?.replica.state;

    let description = if wipe {
        "stopped, and their data will be DELETED"
    } else {
        "stopped"
    };
    let mut prompt =
        format!("the members of cluster {} on ALL hosts will be {description}", state.cluster.name);
    if state.cluster.record.open_join().is_some() {
        prompt += &format!("\n{DURING_MIGRATION}");
    }
    confirm(&prompt, yes)?;

    if wipe {
        skip_unreachable_hosts(admin, &mut state).await?;
    }
    admin.down(&state, true).await?;

    if wipe {
        admin.wipe(&state).await?;
        return exit::print(
            "stopped all members and deleted their data; the agents are ready for a new cluster\n",
        );
    }
    exit::print("stopped all members and kept their data; run `quorate up` to start them again\n")
}

/// Excludes unreachable hosts from a wipe, or refuses the wipe if the cluster has already formed.
///
/// A host that misses the wipe would keep its data. Before the cluster forms, a host has no data and cannot
/// be forgotten, so it is skipped.
async fn skip_unreachable_hosts(admin: &Admin, state: &mut StoredState) -> Result<(), CommandError> {
    let responses = join_all(state.hosts.iter().map(|host| admin.responds(host))).await;
    let mut unreachable = Vec::new();
    for (host, responds) in state.hosts.iter().zip(responses) {
        if !responds {
            unreachable.push(host.spec.name.clone());
        }
    }

    for name in &unreachable {
        if state.cluster.record.cluster_id.is_some() {
            let reason = format!(
                "cannot wipe the cluster: host {name} is unreachable, so no member was stopped; wait for the host \
                 to return, or run `quorate host forget {name}`"
            );
            return Err(CommandError::new(ExitCode::Refused, reason));
        }
        exit::note(&format!("host {name} is unreachable; delete {AGENT} on it before you reuse it"));
    }

    state.hosts.retain(|host| !unreachable.contains(&host.spec.name));
    Ok(())
}
