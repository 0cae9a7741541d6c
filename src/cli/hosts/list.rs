//! `quorate host list`.

use quorate_hosts::hosts::admin::Admin;
use quorate_plan::{hosts::Host, status::MemberStatus};

use crate::cli::{
    exit::{self, CommandError},
    table,
};

pub(super) async fn run(admin: &Admin) -> Result<(), CommandError> {
    let survey = admin.survey().await?;
    let register = &survey.replica.register;
    let (observed, status) = tokio::try_join!(admin.probe(&survey.replica), admin.status(&survey))?;
    let rows = register.hosts.iter().zip(&observed.hosts).map(|(host, seen)| {
        let leads = survey.engine.as_ref().is_ok_and(|(engine, _)| engine.name == seen.name);
        let member = status.members.iter().find(|member| member.node == seen.name);
        // The agent's report is newer than the status.
        let runs = observed.incarnations.iter().any(|member| member.node == seen.name && member.running());
        vec![
            seen.name.clone(),
            host.spec.port.map_or_else(|| host.spec.host(), |port| host.spec.socket(port)),
            host.spec.zone.clone().unwrap_or("-".into()),
            register.member_on(host).map_or("-".into(), |member| member.name.0.clone()),
            leads.to_string(),
            state(seen, member, runs, register.is_drained(&seen.name)),
        ]
    });
    exit::print(&table::columns(
        &["NAME", "ADDRESS", "ZONE", "MEMBER", "LEADING", "STATE"],
        &rows.collect::<Vec<_>>(),
    ))
}

fn state(host: &Host, member: Option<&MemberStatus>, runs: bool, drained: bool) -> String {
    match &host.trouble {
        Some(trouble) => trouble.clone(),
        None if host.leaving => "leaving".into(),
        None if drained => if runs { "draining" } else { "drained" }.into(),
        None if !host.occupied => "spare".into(),
        None if runs && member.is_some_and(|member| member.ready) => "healthy".into(),
        None => match member.and_then(|member| member.message.as_ref()) {
            Some(why) => format!("not ready: {why}"),
            None => "not ready".into(),
        },
    }
}
