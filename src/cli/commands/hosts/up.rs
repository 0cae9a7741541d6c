//! `quorate up` and `quorate restore -f` on hosts.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use quorate_api::{
    Tls,
    manifest::{Manifest, hosts::HostSpec},
};
use quorate_backup::schedule;
use quorate_plan::{
    Desired, ProblemKind, TrialError,
    status::{ClusterStatus, ConditionType, Reason},
};
use quorate_standalone::{
    hosts::{
        admin::{Admin, Survey, setup::Inspected},
        stored_state::StoredState,
    },
    local::daemon::EtcdctlAccess,
    restorer::{Purpose, on_hosts::Cluster},
    supervisor::logins::Logins,
};

use super::{
    create::Creation,
    data::HostsRestorer,
    refused,
    setup::inspect,
    update::{plan, update},
};
use crate::cli::{
    Dir, UpArgs,
    client::{
        hosts::until_reached,
        outcome::{Baseline, Goal, refused_users},
        restorer::Bootstrap,
        wait::not_in_effect,
    },
    commands::backup::restore::{self, RestoreArgs, UNCHANGED},
    manifest,
    ui::{
        exit::{self, CommandError, ExitCode},
        timeout::Deadline,
    },
};

/// How long to wait for users that are not ready when the cluster is.
const USERS_TIMEOUT: Duration = Duration::from_secs(15);
const USERS_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the agents of a serving cluster may be without a leader.
const ELECTION_TIME: Duration = Duration::from_secs(15);

/// Creates the cluster in the manifest, or applies the manifest to the existing cluster.
///
/// Without a manifest, the existing spec is kept.
pub(crate) async fn up(args: &UpArgs, desired: Option<(String, Manifest)>) -> Result<(), CommandError> {
    if args.http.is_some() || args.port != 2379 {
        return Err(refused(
            "--http and --port only apply to local mode; on hosts, set port in the EtcdHosts document, and \
             QUORATE_HTTP for the agents",
        ));
    }

    let file = args.file.as_deref().unwrap_or(Path::new("cluster.yaml"));
    let inspected = inspect(&args.dir, desired.as_ref().map(|(text, _)| (&**text, file))).await?;
    let installation = &inspected.installation;
    let admin = &installation.admin;
    check_same_cluster(&inspected, file)?;

    let deadline = match &desired {
        Some((text, manifest)) if !installation.has_cluster() && admin.survey().await.is_err() => {
            create(&inspected, text, manifest, file, args).await?;
            Deadline::after(args.timeout)
        }
        desired => Box::pin(update(&inspected, desired.as_ref(), file, args)).await?,
    };
    if args.dry_run {
        return exit::print("dry run: nothing was changed\n");
    }

    Box::pin(until_applied(admin, deadline)).await?;
    let (survey, status) = survey_with_users(admin).await?;
    let state = &survey.replica.state;
    print_warnings(state, &status, &admin.probe(&survey.replica).await?.desired);

    if let Some(joined) = status.joining() {
        exit::note(&joined.message);
        return print_access(admin, state, &status);
    }

    admin.distribute_credentials(&survey.replica, &status)?;
    let unconfirmed = Box::pin(admin.write_credentials_on_hosts(survey.replica.clone(), &status)).await;
    for warning in &unconfirmed {
        exit::warn(warning);
    }

    // These checks come last, so that the other users get their credentials.
    if let Some((_, Manifest { spec, .. })) = &desired {
        if let Some(policy) = &spec.backup
            && let Some(cause) = schedule::not_applied(&policy.schedule)
        {
            return Err(not_in_effect(&cause));
        }
        if refused_users(&status).is_some() {
            Box::pin(until_reached(admin, deadline, Goal::Users, |_| false)).await?;
        }
        Box::pin(try_store(admin, state)).await?;
    }

    if desired.is_some_and(|(_, manifest)| manifest.spec.asleep) {
        admin.down(state, true).await?;
        return exit::print(
            "the cluster is asleep; to wake it up, remove spec.asleep and run `quorate up -f FILE`\n",
        );
    }
    print_access(admin, state, &status)
}

async fn create(
    inspected: &Inspected,
    text: &str,
    manifest: &Manifest,
    file: &Path,
    args: &UpArgs,
) -> Result<(), CommandError> {
    manifest::check_new(text, manifest, file)?;

    let from = manifest.spec.bootstrap.as_ref().and_then(|bootstrap| bootstrap.from.as_ref());
    let logins = Logins::from_manifest(text, &manifest.name).map_err(refused)?;
    let creation = Creation { inspected, manifest, logins, etcd: &args.etcd, dry_run: args.dry_run };
    Box::pin(creation.run(from, Purpose::Bootstrap, Deadline::after(None))).await
}

/// Prints the cluster's health and the variables with which etcdctl connects.
fn print_access(admin: &Admin, state: &StoredState, status: &ClusterStatus) -> Result<(), CommandError> {
    let spec = &state.cluster.spec;
    let mut access = EtcdctlAccess::new(status, &admin.dir);
    let by_certificate =
        access.uses_tls && !state.has_optional_client_certificates() && !Tls::server_only(spec.tls.as_ref());
    // If authentication was enabled before the adoption, no etcd user has the name in the certificate.
    if state.has_adopted_login() || (spec.auth.is_some() && !by_certificate) {
        access.uses_password = true;
    }

    let health = if status.holds(ConditionType::Ready) {
        "ready"
    } else {
        "available"
    };
    exit::print(&format!("the cluster is {health}: {}\n", access.export(&admin.dir)))
}

/// Fails unless the agents can use the backup store.
async fn try_store(admin: &Admin, state: &StoredState) -> Result<(), CommandError> {
    match admin.try_store(state).await {
        Ok(warning) => {
            if let Some(warning) = warning {
                exit::warn(&warning);
            }
            Ok(())
        }
        Err(TrialError::Rejected(cause)) => {
            Err(not_in_effect(&format!("spec.backup.store is unusable on {cause}")))
        }
        Err(error) => Err(CommandError::new(
            ExitCode::TimedOut,
            format!("the manifest is applied, but spec.backup.store could not be tried on {error}"),
        )),
    }
}

/// Waits until the members match the stored spec. Each must serve, unless its host is drained or does not respond.
async fn until_applied(admin: &Admin, deadline: Deadline) -> Result<(), CommandError> {
    let replica = admin.survey_with_retries().await?.replica;
    let state = &replica.state;

    let mut baseline = Baseline { size: state.cluster.spec.size, down: Vec::new() };
    for (member, host) in state.placed() {
        if state.cluster.spec.paused || state.is_drained(&host.spec.name) || !admin.responds(host).await {
            baseline.down.push(member.name.0.clone());
        }
    }

    let is_partial = admin
        .probe(&replica)
        .await
        .is_ok_and(|observed| observed.desired.not_applied().next().is_some());
    let goal =
        Goal::Spec { baseline: &baseline, is_partial, drained: drained(state).next().map(String::as_str) };
    until_reached(admin, deadline, goal, |_| false).await
}

/// Surveys the cluster once its state says which users are ready, or after [`USERS_TIMEOUT`].
///
/// If one user is invalid, `AuthReady` says nothing about the others, and the cluster state lags behind the status.
async fn survey_with_users(admin: &Admin) -> Result<(Survey, ClusterStatus), CommandError> {
    let deadline = Instant::now() + USERS_TIMEOUT;
    loop {
        let survey = admin.survey_with_retries().await?;
        let status = admin.status(&survey).await?;

        let unready = status
            .get(ConditionType::AuthReady)
            .is_some_and(|condition| !condition.is_true() && condition.reason() != Some(Reason::NotEnforced));
        if !unready || !survey.replica.has_pending_users() || Instant::now() >= deadline {
            return Ok((survey, status));
        }
        tokio::time::sleep(USERS_POLL_INTERVAL).await;
    }
}

/// Returns the drained hosts that have a member.
fn drained(state: &StoredState) -> impl Iterator<Item = &String> {
    state
        .placed()
        .map(|(_, host)| &host.spec.name)
        .filter(|name| state.is_drained(name))
}

fn print_warnings(state: &StoredState, status: &ClusterStatus, desired: &Desired) {
    if let Some(condition) = status.get(ConditionType::AuthReady)
        && !condition.is_true()
    {
        exit::warn(&format!("cannot write the credentials of every user: {}", condition.message));
    }
    for warning in desired.messages(ProblemKind::Warning) {
        exit::warn(warning);
    }
    for name in drained(state) {
        exit::warn(&format!("no member is changed until you run `quorate host undrain {name}`"));
    }
}

/// Refuses a manifest that has no host in common with the cluster in the directory. A host whose address has
/// changed is recognized by its agent CA.
fn check_same_cluster(inspected: &Inspected, file: &Path) -> Result<(), CommandError> {
    let Inspected { installation, hosts, .. } = inspected;
    let Some(known) = installation.admin.remembered()? else {
        return Ok(());
    };

    let is_known = |host: &HostSpec| known.hosts.iter().any(|other| other.spec.host() == host.host());
    if hosts.is_empty() || hosts.iter().any(is_known) {
        return Ok(());
    }

    let check_error = installation.check(None).err();
    if installation.has_cluster() && check_error.is_none() {
        return Ok(());
    }

    let names: Vec<_> = known
        .hosts
        .iter()
        .map(|host| format!("{}={}", host.spec.name, host.spec.host()))
        .collect();
    Err(refused(format!(
        "{} lists none of the hosts of cluster {} in {} ({}), so it describes another cluster: give each cluster \
         its own directory with --dir{}",
        file.display(),
        known.cluster.name,
        installation.admin.dir.root().display(),
        names.join(", "),
        check_error.map(|error| format!("\n{error}")).unwrap_or_default()
    )))
}

/// Runs `quorate restore -f` on hosts. If they have a cluster without a leading agent, the spec takes effect with the restored data.
pub(crate) async fn restore_with_manifest(
    dir: &Dir,
    args: &RestoreArgs,
    file: &Path,
    desired @ (text, manifest): &(String, Manifest),
) -> Result<(), CommandError> {
    let inspected = inspect(dir, Some((text, file))).await?;
    if inspected.installation.has_cluster() {
        // A script that creates a cluster from a backup must not replace live data when it runs again.
        let survey = inspected.installation.admin.await_leader(ELECTION_TIME).await;
        let is_leaderless = survey.is_ok_and(|survey| survey.leader.is_err());
        if !is_leaderless {
            return Err(refused(
                "cannot create a cluster: these hosts already have one; to restore its data, run the command without \
                 -f, with its cluster directory or on one of the hosts",
            ));
        }

        check_same_cluster(&inspected, file)?;
        let update = Box::pin(plan(&inspected, Some(desired), file)).await?;
        manifest::show_changes(&manifest.name, &update.changes())?;

        let replica = update.into_restored_state().await?;
        let cluster = Cluster::new(&inspected.installation.admin, replica, &args.first_member.etcd);
        let bootstrap = Bootstrap::from_manifest(manifest, false);
        return Box::pin(restore::run(HostsRestorer { cluster, bootstrap }, args)).await;
    }

    manifest::check_new(text, manifest, file)?;
    if let Some(bootstrap) = &manifest.spec.bootstrap
        && (bootstrap.adopt || bootstrap.join.is_some())
    {
        return Err(refused(
            "cannot restore with spec.bootstrap.join or spec.bootstrap.adopt; remove the field",
        ));
    }
    // The directory of a cluster that has lost all its hosts can be reused.
    if inspected.installation.admin.survey().await.is_ok() {
        check_same_cluster(&inspected, file)?;
    }

    let bootstrap = Bootstrap::from_manifest(manifest, true);
    let (from, purpose) = args.request(&manifest.name, manifest.spec.backup.as_ref(), bootstrap.as_ref())?;

    let logins = Logins::from_manifest(text, &manifest.name).map_err(refused)?;
    let etcd = &args.first_member.etcd;
    let dry_run = args.prefix.dry_run;
    let creation = Creation { inspected: &inspected, manifest, logins, etcd, dry_run };
    Box::pin(creation.run(Some(&from), purpose, Deadline::after(args.timeout))).await?;
    if dry_run { exit::print(UNCHANGED) } else { Ok(()) }
}
