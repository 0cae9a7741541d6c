//! `quorate backup credentials`: prints the CAs and the admin password in a backup as Kubernetes Secrets.

use clap::{Args, ValueEnum};
use quorate_api::{BackupIdentity, BackupSource, BackupStore};
use quorate_backup::{
    ClusterCredentials, RestoreError,
    format::layout::Owner,
    pod::{
        FROM_BACKUP,
        credentials::{Request, TransferError},
        work::write_termination_message,
    },
    timeline::TimelineId,
};
use quorate_kubernetes::labels;
use quorate_plan::auth::ADMIN;
use quorate_util::yaml;
use serde_json::{Value, json};

use super::{identity::store_error, preview::as_in_guard, restore::select};
use crate::cli::ui::{
    exit::{self, CommandError, ExitCode},
    output::print_json,
};

pub(super) const EXAMPLES: &str = "\
Examples:
  # Print the Secrets of the lost cluster demo
  quorate backup credentials --store s3://etcd --of prod/demo --identity key.txt";

/// The arguments of `quorate backup credentials`.
#[derive(Debug, Args)]
pub(crate) struct CredentialsArgs {
    /// The backup store, or the location of one backup. It is read with the settings in the environment.
    #[arg(long = "store", visible_alias = "from", value_name = "URL")]
    url: String,
    /// The cluster that the backup was taken from. The Secrets are for a cluster with the same name.
    #[arg(long, value_name = "NAMESPACE/NAME")]
    of: String,
    /// The timeline whose newest backup is read, as `quorate backup list` shows it.
    #[arg(long, value_name = "ID")]
    timeline: Option<TimelineId>,
    /// A file from age-keygen with a private key for the backup. Can be repeated.
    #[arg(long, value_name = "FILE", required = true)]
    identity: Vec<String>,
    /// The output format.
    #[arg(short, long, value_enum, default_value = "yaml")]
    output: SecretsFormat,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum SecretsFormat {
    /// One YAML document for each Secret.
    Yaml,
    /// A List of the Secrets as JSON.
    Json,
}

pub(crate) async fn run(args: &CredentialsArgs) -> Result<(), CommandError> {
    let name = &Owner::named(&args.of).name;
    let from = BackupSource {
        store: BackupStore { url: Some(args.url.clone()), ..BackupStore::default() },
        cluster: Some(args.of.clone()),
        timeline: args.timeline.map(String::from),
        // A gap in the change log does not affect the credentials.
        nearest: true,
        identity: Some(BackupIdentity { secret_name: None, files: args.identity.clone() }),
        ..BackupSource::default()
    };

    let origin = select(&from, name, None, (None, None))
        .await?
        .ok_or_else(|| CommandError::failed("no backups found"))?;
    let source = origin.credentials().await.map_err(store_error)?;
    let credentials = source.credentials();
    if credentials.fingerprints().is_empty() {
        let message = format!(
            "no credentials found in {origin}; they are read from the newest backup, which has them only if \
             spec.backup.encryption.includeCredentials was true when it was taken"
        );
        return Err(CommandError::new(ExitCode::NotFound, message));
    }

    let secrets = secrets(name, &credentials);
    if args.output == SecretsFormat::Json {
        return print_json(&json!({"apiVersion": "v1", "kind": "List", "items": secrets}));
    }

    let documents: Result<Vec<_>, _> = secrets.iter().map(yaml::to_string).collect();
    exit::print(&documents?.join("---\n"))
}

/// The arguments of `quorate backup send-credentials`.
#[derive(Debug, Args)]
pub(crate) struct SendArgs {
    /// The operator's request.
    #[arg(long, value_name = "JSON")]
    request: String,
}

/// Writes the credentials in a backup to the container's termination message, encrypted for the operator.
pub(crate) async fn send(args: &SendArgs) -> Result<(), CommandError> {
    let request: Request = serde_json::from_str(&args.request)?;
    let answer = request.answer().await.map_err(|error| match error {
        TransferError::Select(error) => as_in_guard(&error),
        TransferError::Key(error) => as_in_guard(&error),
        TransferError::Store(error) => as_in_guard(&RestoreError::from(error)),
        TransferError::Invalid => CommandError::failed(error),
    })?;
    Ok(write_termination_message(&answer)?)
}

fn secrets(cluster: &str, credentials: &ClusterCredentials) -> Vec<Value> {
    let mut secrets = Vec::new();
    for (side, entries) in credentials.sides() {
        let secret_labels = json!({labels::CLUSTER: cluster, labels::CLUSTER_UID: FROM_BACKUP});
        let metadata = json!({"name": labels::authority_secret(cluster, side), "labels": secret_labels});
        secrets.push(secret(metadata, "Opaque", json!(entries)));
    }

    if let Some(password) = &credentials.password {
        let metadata = json!({"name": labels::login_secret(cluster)});
        let entries = json!({"username": ADMIN, "password": password.reveal()});
        secrets.push(secret(metadata, "kubernetes.io/basic-auth", entries));
    }

    secrets
}

fn secret(metadata: Value, kind: &str, entries: Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": kind, "stringData": entries})
}
