//! `quorate restore`: replaces a cluster's data with a backup, a snapshot file or a data directory.

use std::{
    fs,
    io::{ErrorKind, IsTerminal, stdin},
    iter,
    path::{Path, PathBuf},
    time::Duration,
};

use clap::Args;
use jiff::Timestamp;
use quorate_api::{BackupPolicy, BackupSource, BackupStore, EtcdClusterSpec, validate};
use quorate_backup::{
    Origin, RestoreError, SelectError, Source,
    format::layout::RecoveryTarget,
    pod,
    restore::target,
    timeline::{Intent, Refusal, Selection, TimelineId},
};
use quorate_plan::{ClusterId, EtcdVersion};
use quorate_standalone::restorer::Purpose;
use quorate_util::subprocess::quoted;

use super::{
    identity::{self, IdentityArgs},
    prefix::PrefixArgs,
    store::StoreArgs,
};
use crate::cli::{
    ClusterArgs,
    client::restorer::{Bootstrap, Restorer},
    ui::{
        exit::{self, CommandError, ExitCode},
        layout::Layout,
        timeout::{AlwaysWaits, Deadline, duration},
    },
};

/// The last line of a prompt, on platforms that keep the previous data.
pub(crate) const MOVED_ASIDE: &str = "the current data will be moved aside, not deleted";

/// The last line of a dry run.
pub(crate) const UNCHANGED: &str = "dry run: nothing was changed\n";

/// The arguments of `quorate restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    #[command(flatten)]
    pub which: ClusterArgs,
    /// A backup store, a file from `etcdctl snapshot save`, or the data directory of a stopped etcd. Defaults
    /// to the store in spec.backup.
    #[arg(long = "store", visible_alias = "from", value_name = "URL|FILE")]
    url: Option<String>,
    /// Restore a backup of another cluster. Use NAME alone for a cluster in local mode or on hosts.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: Option<String>,
    /// The point to restore to: a revision, a time with a time zone such as "2026-12-19 10:04:59 UTC", or a time
    /// before now such as -1h. Defaults to latest.
    #[arg(long, value_name = "TIME|REVISION", value_parser = parse_target, allow_hyphen_values = true)]
    at: Option<RestoreTarget>,
    /// Restore the nearest earlier point if the store cannot reach the requested one, for example a time between
    /// two backups without spec.backup.continuous.
    #[arg(long)]
    nearest: bool,
    /// The timeline to restore, as `quorate backup list` shows it. Defaults to the cluster's own history.
    #[arg(long, value_name = "ID")]
    timeline: Option<TimelineId>,
    /// Mark the restore as a drill, so that a later restore ignores the backups of the restored cluster. A drill never
    /// gets the credentials in the backup.
    #[arg(long, conflicts_with = "prefix")]
    drill: bool,
    /// Declare that a new cluster takes the place of the lost cluster of the same name, so that a later restore uses
    /// the new cluster's backups. A restore in place does so by default, unless the cluster is a drill or a copy. With
    /// this flag, a cluster with another name also gets the credentials in the backup.
    #[arg(long, conflicts_with_all = ["prefix", "drill"])]
    supersede: bool,
    /// The manifest of the restored cluster (not on Kubernetes). The cluster may be new, or exist while no
    /// `quorate up` runs (local mode) or no agent leads (hosts). Defaults to cluster.yaml in the cluster directory. Its
    /// spec.bootstrap.from applies, unless a flag overrides a field.
    #[arg(short = 'f', long = "filename", value_name = "FILE")]
    pub file: Option<PathBuf>,
    #[command(flatten)]
    pub first_member: FirstMemberArgs,
    /// Skip the confirmation prompt.
    #[arg(long)]
    pub yes: bool,
    /// How long to wait after the confirmation, such as 90s or 5m. By default there is no limit. After a timeout, the
    /// operator continues on Kubernetes. Elsewhere the restore is canceled, unless the data has already been replaced.
    #[arg(long, value_name = "DURATION", value_parser = duration, conflicts_with = "prefix")]
    pub(crate) timeout: Option<Duration>,
    #[command(flatten)]
    always_waits: AlwaysWaits,
    #[command(flatten)]
    pub prefix: PrefixArgs,
    #[command(flatten)]
    pub identity: IdentityArgs,
    #[command(flatten)]
    store: StoreArgs,
}

impl RestoreArgs {
    /// Returns the value of `--at`, or `None` for `latest`.
    pub(crate) fn at(&self) -> Option<RecoveryTarget> {
        self.at?.0
    }

    /// Returns what to restore into the cluster `name`, and why. The flags override the fields of `bootstrap`.
    pub(crate) fn request(
        &self,
        name: &str,
        policy: Option<&BackupPolicy>,
        bootstrap: Option<&Bootstrap>,
    ) -> Result<(BackupSource, Purpose), CommandError> {
        let intent = self.intent();
        let Some(Bootstrap { from, is_new }) = bootstrap else {
            return Ok((self.source(name, policy)?, Purpose::Command(intent)));
        };

        let store = if self.names_store() {
            self.store(policy)?
        } else {
            from.store.clone()
        };
        let mut owner = self.of.as_deref().or(from.cluster.as_deref());
        // A restore never starts empty, but an optional one still takes no other cluster's backup.
        if owner.is_none() && from.optional {
            owner = Some(name);
        }

        let source = BackupSource {
            store,
            cluster: owner.map(qualified_name),
            at: self.at.map_or_else(|| from.at.clone(), |at| at.0.map(|at| at.to_string())),
            timeline: self.timeline.map(String::from).or_else(|| from.timeline.clone()),
            nearest: self.nearest || from.nearest,
            optional: false,
            drill: false,
            identity: self.identity.spec().or_else(|| from.identity.clone()),
        };

        let is_as_declared = intent.is_none() && *is_new && source.store == from.store && self.of.is_none();
        let purpose = if is_as_declared {
            Purpose::Bootstrap
        } else if intent.is_none() && from.drill {
            Purpose::Command(Some(Intent::Drill))
        } else {
            Purpose::Command(intent)
        };
        Ok((source, purpose))
    }

    fn intent(&self) -> Option<Intent> {
        if self.drill {
            Some(Intent::Drill)
        } else if self.supersede {
            Some(Intent::Successor)
        } else {
            None
        }
    }

    pub(crate) fn names_store(&self) -> bool {
        self.store.is_named(self.url.as_deref())
    }

    /// Returns the store that the flags select, or else the store of `policy`.
    pub(crate) fn store(&self, policy: Option<&BackupPolicy>) -> Result<BackupStore, CommandError> {
        self.store.store(self.url.as_deref(), policy)
    }

    /// Returns the backup source for the cluster `cluster_name`. Another cluster's backup is used only if `--of` is
    /// given.
    pub(crate) fn source(
        &self,
        cluster_name: &str,
        policy: Option<&BackupPolicy>,
    ) -> Result<BackupSource, CommandError> {
        let owner = self.of.as_deref().unwrap_or(cluster_name);
        Ok(BackupSource {
            store: self.store(policy)?,
            cluster: Some(qualified_name(owner)),
            at: self.at().map(|until| until.to_string()),
            timeline: self.timeline.map(String::from),
            nearest: self.nearest,
            optional: false,
            drill: false,
            identity: self.identity.spec(),
        })
    }
}

/// Returns `NAMESPACE/NAME`, with the namespace `_` for a cluster that has none.
pub(crate) fn qualified_name(name: &str) -> String {
    if name.contains('/') {
        name.to_owned()
    } else {
        format!("_/{name}")
    }
}

/// The etcd binary and port for the first member of a restored cluster.
#[derive(Debug, Args)]
pub(crate) struct FirstMemberArgs {
    /// An etcd binary, with etcdutl in the same directory. Repeat for each version. Defaults to `etcd` in
    /// PATH.
    #[arg(long, env = "QUORATE_ETCD", value_delimiter = ':', value_name = "PATH")]
    pub etcd: Vec<PathBuf>,
    /// The first port to try for the restored member (local mode). Defaults to the port of the existing cluster, or
    /// 2379.
    #[arg(long, value_name = "PORT")]
    pub port: Option<u16>,
}

/// The value of `--at`: a time or revision, or `None` for `latest`.
#[derive(Debug, Clone, Copy)]
struct RestoreTarget(Option<RecoveryTarget>);

fn parse_target(text: &str) -> Result<RestoreTarget, String> {
    target::parse(text, Timestamp::now()).map(RestoreTarget)
}

pub(crate) async fn run(mut cluster: impl Restorer, args: &RestoreArgs) -> Result<(), CommandError> {
    let subject = cluster.describe().await?;
    let (from, purpose) =
        args.request(&subject.owner, subject.policy.as_ref(), cluster.bootstrap()?.as_ref())?;
    let (data, source) = cluster.find(from).await?;

    if subject.migrating {
        exit::note(
            "warning: a migration is in progress and the source members keep their data, so a restore leaves two \
             clusters; run `quorate join finish` first to avoid that",
        );
    }
    if let Some(warning) = &subject.warning {
        exit::note(warning);
    }

    if args.prefix.dry_run {
        Box::pin(cluster.preview(data, purpose, Deadline::after(args.timeout))).await?;
        if let Some(current_data) = subject.current_data {
            print_notes(&[("old data".to_owned(), current_data.to_owned())])?;
        }
        return exit::print(UNCHANGED);
    }

    if let Some(current_data) = subject.current_data {
        let label = subject.label;
        confirm(
            &format!("all data of {label} will be REPLACED\n  restore from: {source}\n{current_data}"),
            args.yes,
        )?;
    } else if subject.policy.is_some() && matches!(purpose, Purpose::Command(None)) {
        exit::note(
            "neither --supersede nor --drill was given: if this cluster backs up beside the original, a later \
             restore needs --timeline",
        );
    }

    cluster.replace(data, purpose, Deadline::after(args.timeout)).await
}

/// The cluster that is to receive restored data.
pub(crate) struct Receiver<'r> {
    pub name: &'r str,
    pub spec: &'r EtcdClusterSpec,
    /// The ID of the existing cluster, and the highest revision that it was observed at.
    pub current: (Option<ClusterId>, Option<i64>),
}

/// Finds the data to restore, using the store settings of this process or Pod, and checks the private keys. Returns
/// `None` if the restore is optional and the store has nothing of the cluster.
pub(crate) async fn find_optional(
    from: &BackupSource,
    Receiver { name, spec, current }: Receiver<'_>,
) -> Result<Option<Origin>, CommandError> {
    let version = validate::check(name, spec).ok().map(|desired| desired.version);
    select(from, name, version, current).await
}

/// Like [`find_optional`], for a cluster of which only the name and perhaps the etcd version are known.
pub(crate) async fn select(
    from: &BackupSource,
    name: &str,
    version: Option<EtcdVersion>,
    current: (Option<ClusterId>, Option<i64>),
) -> Result<Option<Origin>, CommandError> {
    let (source, selection) = request(from, name, version, current)?;
    let origin = Origin::select(&source, &selection, &pod::settings()?)
        .await
        .map_err(|error| with_access_advice(select_error(error), &source.url))?;
    let Some(origin) = origin else {
        exit::note(&format!("starting empty, because {} has no backup of this cluster", source.url));
        return Ok(None);
    };

    let keys = identity::load(from.identity.as_ref())?;
    let origin = origin.unlock(keys).await.map_err(identity::store_error)?;
    Ok(Some(origin))
}

/// Adds advice to the error of a store in a directory that this user may not read.
fn with_access_advice(error: CommandError, url: &str) -> CommandError {
    let directory = Path::new(url.strip_prefix("file://").unwrap_or(url));

    // Each directory that a backup creates is private, so the first or the second level denies access.
    let inside = fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let is_denied = iter::once(directory.to_owned())
        .chain(inside.filter(|path| !path.ends_with("lost+found")))
        .any(|path| fs::read_dir(path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied));
    if error.code != ExitCode::Failed || !is_denied {
        return error;
    }

    CommandError::failed(format!(
        "{error}\nonly the user who wrote the backups may read them, which on hosts is `quorate`; copy the store with \
         `mkdir -m 700 store-copy && sudo tar -C {} -cf - . | tar -C store-copy -xf -`, and use that copy as the store",
        quoted(directory.display())
    ))
}

/// Converts the source of a restore into a request to the store.
pub(crate) fn request(
    from: &BackupSource,
    name: &str,
    version: Option<EtcdVersion>,
    (replaces, highest_revision): (Option<ClusterId>, Option<i64>),
) -> Result<(Source, Selection), CommandError> {
    let at = from.at.as_deref().map(|at| target::parse(at, Timestamp::now())).transpose();
    let source = Source {
        own_cluster: name.to_owned(),
        url: quorate_standalone::backups::store_url(&from.store)?,
        cluster: from.cluster.clone(),
        at: at.map_err(CommandError::failed)?.flatten(),
        highest_revision,
    };

    let timeline = from.timeline.as_deref().map(str::parse).transpose();
    let selection = Selection {
        timeline: timeline.map_err(CommandError::failed)?,
        replaces,
        nearest: from.nearest,
        optional: from.optional,
        version,
    };

    Ok((source, selection))
}

/// Gives an error its exit code.
pub(crate) fn select_error(error: SelectError) -> CommandError {
    let code = match &error {
        SelectError::Refused(
            _,
            Refusal::NoBackup(_) | Refusal::NoBase(..) | Refusal::NoDirectory | Refusal::NoTimeline(..),
        )
        | SelectError::Restore(RestoreError::Several(_)) => ExitCode::NotFound,
        SelectError::Refused(_, Refusal::Damaged(_)) | SelectError::Restore(_) => ExitCode::Failed,
        SelectError::Refused(..) => ExitCode::Refused,
    };
    CommandError::new(code, error.to_string())
}

/// Finds the data of a restore that is not optional, and returns it with its description. `version` is the etcd version
/// that opens the data, and defaults to that of the spec.
pub(crate) async fn find(
    from: &BackupSource,
    cluster: Receiver<'_>,
    version: Option<EtcdVersion>,
) -> Result<(Origin, String), CommandError> {
    let origin = match version {
        Some(_) => select(from, cluster.name, version, cluster.current).await?,
        None => find_optional(from, cluster).await?,
    };
    let origin = origin.ok_or_else(|| CommandError::failed("no backups found"))?;

    let description = origin.to_string();
    Ok((origin, description))
}

/// Prints `description`, which may have several lines, and asks for confirmation unless `yes` is set.
///
/// Fails without asking if standard input is not a terminal.
pub(crate) fn confirm(description: &str, yes: bool) -> Result<(), CommandError> {
    if yes {
        return Ok(());
    }
    if !stdin().is_terminal() {
        let message =
            format!("{description}\nconfirmation required: run the command again with --yes to continue");
        return Err(CommandError::new(ExitCode::Refused, message));
    }

    description.lines().for_each(exit::note);
    exit::note("continue? [y/N]");

    let mut answer = String::new();
    stdin().read_line(&mut answer)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(CommandError::new(ExitCode::Refused, "canceled, no data was changed")),
    }
}

/// Like [`confirm`], but on another thread, so that this one still handles signals. A blocking task of the runtime
/// would keep the process from exiting.
pub(crate) async fn confirm_async(description: String, yes: bool) -> Result<(), CommandError> {
    let (sender, response) = tokio::sync::oneshot::channel();
    std::thread::Builder::new().spawn(move || sender.send(confirm(&description, yes)))?;
    response.await?
}

/// Prints the summary of a restore, one labeled line for each note.
pub(crate) fn print_notes(notes: &[(String, String)]) -> Result<(), CommandError> {
    notes.iter().try_for_each(|(label, text)| {
        exit::print(&Layout::for_stdout().paragraph(&format!("{label:<10}"), text))
    })
}
