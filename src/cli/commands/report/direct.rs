//! Collects the parts of a report in local mode and on hosts.

use std::path::Path;

use futures::future::join_all;
use quorate_etcd::http::Http;
use quorate_plan::MemberName;
use quorate_standalone::{
    access::ClusterAccess,
    hosts::{
        admin::Admin,
        host_dir::HostDir,
        logs::{self, MemberLog},
        stored_state::HostEntry,
    },
    supervisor::{cluster_dir::ClusterDir, lock::Lock, state::MemberFile},
};
use quorate_util::files;

use super::part::{Content, DEADLINE, Part, with_deadline};
use crate::cli::{
    client::{Client, direct::Direct},
    commands::explain,
    ui::exit::CommandError,
};

/// Collects a report in local mode. Fails only if the directory has no trace of a cluster.
pub(super) async fn collect_local(mut dir: ClusterDir) -> Result<Vec<Part>, CommandError> {
    if ![dir.record(), dir.status(), dir.members()].iter().any(|path| path.exists()) {
        return Err(CommandError::no_cluster(&dir));
    }

    let mut parts = collect_state(&mut dir).await;
    parts.push(Part::new("reconciler.log", reconciler_log(&dir)));

    match files::names(&dir.members()) {
        Ok(names) => {
            // A leading dot marks a directory that is being created or deleted.
            let names = names.into_iter().filter(|name| !name.starts_with('.'));
            let members = join_all(names.map(|name| collect_member(&dir, MemberName(name)))).await;
            parts.extend(members.into_iter().flatten());
        }
        Err(error) => parts.push(Part::new("members", Err(error.into()))),
    }
    Ok(parts)
}

/// Collects a report on hosts.
pub(super) async fn collect_hosts(dir: HostDir) -> Vec<Part> {
    let mut admin = match Admin::open(dir) {
        Ok(admin) => admin,
        Err(error) => return vec![Part::new("hosts", Err(error.into()))],
    };
    let mut parts = collect_state(&mut admin).await;

    let (name, state, is_current) = match with_deadline(admin.survey()).await {
        Ok(survey) => ("cluster-state.yaml", Some(survey.replica.state), true),
        // The hosts can still be reached over SSH.
        Err(_) => ("last-known-cluster-state.yaml", admin.remembered().ok().flatten(), false),
    };
    let Some(state) = state else {
        return parts;
    };
    parts.push(Part::new(name, Content::object(&state)));

    let hosts = state.hosts.iter().map(|host| {
        let may_have_member = !is_current || state.member_on(host).is_some();
        collect_host(&admin, host, may_have_member)
    });
    parts.extend(join_all(hosts).await.into_iter().flatten());
    parts
}

/// Collects the spec, the status and the explanation. The members and agents have less than a second to respond,
/// so nothing else runs at the same time.
async fn collect_state(cluster: &mut (impl Direct + Client)) -> Vec<Part> {
    vec![
        Part::collect("spec.yaml", async { Content::object(ClusterAccess::read_record(cluster).await?) })
            .await,
        Part::collect("status.yaml", async { Content::object(cluster.status().await?) }).await,
        Part::collect("explain.txt", async { explain::observe(cluster).await.map(Content::Explanation) })
            .await,
    ]
}

/// Reads the log of the running `quorate up`, which is its standard error.
fn reconciler_log(dir: &ClusterDir) -> Result<Content, CommandError> {
    let holder = files::read(&dir.lock())?.and_then(|text| text.trim().parse::<u32>().ok());
    let pid = match holder {
        Some(pid) if Lock::is_held(dir) => pid,
        _ => return Err(CommandError::failed("`quorate up` is not running")),
    };

    logs::tail(Path::new(&format!("/proc/{pid}/fd/2")))
        .map(Content::Log)
        .map_err(|error| {
            CommandError::failed(format!("{error}; to include this log, run `quorate up 2>>FILE`"))
        })
}

async fn collect_member(dir: &ClusterDir, name: MemberName) -> Vec<Part> {
    let member = dir.member(&name);
    let mut parts = Vec::new();
    for log in MemberLog::ALL {
        let text = log.read(&member).map(Content::Log).map_err(CommandError::from);
        parts.push(Part::new(format!("members/{name}/{}", log.file_name()), text));
    }

    let scraped = async {
        let Some(file) = files::read_yaml::<MemberFile>(&member.file())? else {
            return Err(CommandError::failed(format!("{} is missing", member.file().display())));
        };
        metrics(&file.ports.metrics_url()).await
    };
    parts.push(Part::collect(format!("members/{name}/metrics.txt"), scraped).await);
    parts
}

async fn collect_host(admin: &Admin, host: &HostEntry, has_member: bool) -> Vec<Part> {
    let name = |file: &str| format!("hosts/{}/{file}", host.spec.name);
    let agent = Part::collect(name("agent.log"), async { Ok(Content::Log(admin.agent_log(host).await?)) });
    if !has_member {
        return vec![agent.await];
    }

    let logs = MemberLog::ALL.map(|log| {
        let content = async move { Ok(Content::Log(admin.member_log(host, log).await?)) };
        Part::collect(name(log.file_name()), content)
    });
    let url = Admin::metrics_url(host);
    let scraped = Part::collect(name("metrics.txt"), metrics(&url));

    let (agent, logs, scraped) = tokio::join!(agent, join_all(logs), scraped);
    [agent].into_iter().chain(logs).chain([scraped]).collect()
}

async fn metrics(base_url: &str) -> Result<Content, CommandError> {
    let url = format!("{base_url}/metrics");
    let failed = |reason: String| CommandError::failed(format!("cannot read {url}: {reason}"));
    let reply = Http::new()
        .get(&url, DEADLINE / 2)
        .await
        .map_err(|error| failed(error.to_string()))?;

    match reply.status {
        200 => Ok(Content::Verbatim(String::from_utf8_lossy(&reply.body).into_owned())),
        status => Err(failed(format!("status {status}"))),
    }
}
