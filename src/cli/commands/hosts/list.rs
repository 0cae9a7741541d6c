//! `quorate host list`.

use clap::Args;
use quorate_plan::{hosts::Host, status::MemberStatus};
use quorate_standalone::hosts::admin::Admin;
use serde::Serialize;
use serde_json::json;

use crate::cli::{
    Dir,
    ui::{
        exit::{self, CommandError},
        output::{Format, print_json},
        table,
    },
};

/// The arguments of `quorate host list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    pub(super) dir: Dir,
    /// The output format.
    #[arg(short, long, value_enum, default_value = "table")]
    pub(super) output: Format,
}

/// A host in the output.
#[derive(Serialize)]
struct ListedHost {
    name: String,
    address: String,
    port: u16,
    zone: Option<String>,
    member: Option<String>,
    leading: bool,
    state: State,
    /// Why the host is unusable, or its member is not ready.
    message: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
enum State {
    Healthy,
    NotReady,
    Spare,
    Draining,
    Drained,
    Leaving,
    Unusable,
}

pub(super) async fn run(admin: &Admin, output: Format) -> Result<(), CommandError> {
    let survey = admin.survey().await?;
    let stored_state = &survey.replica.state;
    let (observed, status) = tokio::try_join!(admin.probe(&survey.replica), admin.status(&survey))?;
    if let Err(error) = &survey.leader {
        exit::warn(error);
    }

    let mut hosts = Vec::new();
    let mut rows = Vec::new();
    for (host, observed_host) in stored_state.hosts.iter().zip(&observed.hosts) {
        let member = status.members.iter().find(|member| member.node == observed_host.name);
        // The agent's report is newer than the status.
        let is_running = observed
            .members
            .iter()
            .any(|member| member.node == observed_host.name && member.running());
        let (state, message) =
            state(observed_host, member, is_running, stored_state.is_drained(&observed_host.name));

        let listed = ListedHost {
            name: observed_host.name.clone(),
            address: host.spec.host(),
            port: host.spec.client_port(),
            zone: host.spec.zone.clone(),
            member: stored_state.member_on(host).map(|member| member.name.0.clone()),
            leading: survey
                .leader
                .as_ref()
                .is_ok_and(|(leader, _)| leader.name == observed_host.name),
            state,
            message,
        };
        rows.push(vec![
            listed.name.clone(),
            host.spec.port.map_or_else(|| host.spec.host(), |port| host.spec.socket(port)),
            table::or_dash(listed.zone.as_ref()),
            table::or_dash(listed.member.as_ref()),
            listed.leading.to_string(),
            describe(&listed),
        ]);
        hosts.push(listed);
    }

    match output {
        Format::Json => print_json(&json!({"hosts": hosts})),
        Format::Table | Format::Wide => {
            let header = ["NAME", "ADDRESS", "ZONE", "MEMBER", "LEADING", "STATE"];
            exit::print(&output.layout().table(&header, &rows, &["ADDRESS", "ZONE"]))
        }
    }
}

fn state(
    host: &Host,
    member: Option<&MemberStatus>,
    is_running: bool,
    is_drained: bool,
) -> (State, Option<String>) {
    if let Some(problem) = &host.problem {
        return (State::Unusable, Some(problem.clone()));
    }

    if host.leaving {
        (State::Leaving, None)
    } else if is_drained && is_running {
        (State::Draining, None)
    } else if is_drained {
        (State::Drained, None)
    } else if !host.occupied {
        (State::Spare, None)
    } else if is_running && member.is_some_and(|member| member.ready) {
        (State::Healthy, None)
    } else {
        (State::NotReady, member.and_then(|member| member.message.clone()))
    }
}

fn describe(ListedHost { state, message, .. }: &ListedHost) -> String {
    match (state, message) {
        (State::Healthy, _) => "healthy".into(),
        (State::NotReady, Some(reason)) => format!("not ready: {reason}"),
        (State::NotReady, None) => "not ready".into(),
        (State::Spare, _) => "spare".into(),
        (State::Draining, _) => "draining".into(),
        (State::Drained, _) => "drained".into(),
        (State::Leaving, _) => "leaving".into(),
        (State::Unusable, reason) => table::or_dash(reason.as_ref()),
    }
}
