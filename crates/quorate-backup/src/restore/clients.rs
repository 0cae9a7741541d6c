//! Prepares restored data for the clients of the cluster, before the cluster switches to it.
//!
//! The data has the passwords of its time. The admin user gets the current password here, and the managed users with
//! former passwords are deleted. The reconciler then logs in and creates those again.
//!
//! Data that has authentication enabled gets Quorate's users if it lacks them, as a snapshot of another etcd does.
//!
//! The data may also predate authentication. If the cluster requires it, it is enabled here, so that no member ever
//! serves the data without it.
//!
//! A simple token contains the raft index of its login. etcd blocks a request until it has reached that index, and
//! only then rejects an unknown token. A restored cluster starts at index 1, so its log is advanced with requests that
//! change nothing. Signed tokens have no index, but are not turned on for the user: they expire while they are in use,
//! every change of a user invalidates all of them, and a member without the key would accept guessable tokens.
//!
//! The former index comes from the former leader. Without one, it is estimated from the backup store and any surviving
//! data. A restore of a running cluster waits until the reconciler has updated the managed users.

use std::time::Duration;

use futures::future::try_join_all;
use quorate_etcd::{ADVANCED_ENTRIES, Failure};
use quorate_pki::Password;
use quorate_plan::{
    Desired, EtcdOptions, OPERATOR, Report,
    auth::{ADMIN, AuthChange, AuthStore, CLIENT, ROOT, role_of},
};
use serde::{Deserialize, Serialize};

use crate::{EtcdBinaries, TemporaryEtcd, ToolError, etcd::retry::retry_on_timeout};

/// The highest raft index that a restore tries to pass.
const MAX_INDEX: u64 = 1_000_000;
/// How long advancing the log may delay a restore.
const ADVANCE_TIMEOUT: Duration = Duration::from_secs(120);
/// The minimum allowance for the entries that the former cluster appends until the switch.
const MIN_MARGIN: u64 = 4000;
/// The maximum number of earlier restores that an estimate of the index allows for.
const MAX_RESTORES: i64 = 8;
/// The number of concurrent calls that advance the log.
const CONCURRENCY: u64 = 10;

/// How the clients of a cluster log in.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientAccess {
    /// The current admin password.
    pub admin: Option<Password>,
    /// Whether the admin user must exist, because no certificate may identify the reconciler.
    pub needs_admin: bool,
    /// The common names of the certificates that administer the cluster, the operator's first. They depend on the source
    /// of the certificates, which may have changed since the backup.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub administrators: Vec<String>,
    /// Set if the data must have authentication enabled. The names are like [`Self::administrators`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub required_auth: Option<Vec<String>>,
    /// Whether clients log in with passwords, even if they did not at the time of the backup.
    pub uses_passwords: bool,
    /// Whether the members issue signed tokens.
    pub signs_tokens: bool,
    /// `spec.etcd.quotaBackendBytes`, which is 0 for the default. Clients cannot write to data that exceeds it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota: Option<i64>,
    /// The highest raft index that the former cluster is known to have reached.
    pub raft_index: u64,
    /// Whether the former cluster's leader has just reported its index, so that no token has a higher one.
    pub is_confirmed: bool,
}

impl ClientAccess {
    /// Describes the clients of a cluster with this spec and admin password.
    pub fn new(desired: &Desired, admin: Option<Password>) -> Self {
        Self {
            admin,
            needs_admin: !desired.knows_clients(),
            uses_passwords: desired.needs_password(),
            ..Self::from_options(&desired.options)
        }
    }

    /// Describes only what follows from the options of the members.
    pub fn from_options(options: &EtcdOptions) -> Self {
        let signs_tokens = options.extra_args.get("auth-token").is_some_and(|kind| kind.starts_with("jwt"));
        Self { signs_tokens, quota: Some(options.quota_backend_bytes.unwrap_or_default()), ..Self::default() }
    }

    /// Lets the certificates that Quorate issues administer the data, unless other names are set. An imported CA, or one
    /// of the user, may issue the name of the shared client certificate to anyone.
    #[must_use]
    pub fn with_default_administrators(mut self, trusts_foreign_ca: bool) -> Self {
        if self.administrators.is_empty() {
            self.administrators.push(OPERATOR.into());
            if !trusts_foreign_ca {
                self.administrators.push(CLIENT.into());
            }
        }
        self
    }

    /// Requires authentication, with [these administrators](Self::with_default_administrators).
    #[must_use]
    pub fn requiring_auth(self, trusts_foreign_ca: bool) -> Self {
        let names = self.clone().with_default_administrators(trusts_foreign_ca).administrators;
        Self { required_auth: Some(names), ..self }
    }

    /// Adds what the members of the former cluster report.
    #[must_use]
    pub fn with_reports<'r>(mut self, reports: impl IntoIterator<Item = &'r Report>) -> Self {
        for report in reports {
            self.is_confirmed |= report.leader == Some(report.id);
            self = self.with_index(report.raft_index);
        }
        self
    }

    /// Adds a raft index that the former cluster has reached.
    #[must_use]
    pub fn with_index(self, index: u64) -> Self {
        Self { raft_index: self.raft_index.max(index), ..self }
    }

    /// Prepares the data of `etcd`, and returns whether it has authentication enabled, and notes for the user.
    /// `has_passwords` is whether any user in the data has a password.
    pub(super) async fn prepare(
        &self,
        binaries: &EtcdBinaries,
        etcd: &TemporaryEtcd,
        has_passwords: bool,
    ) -> Result<(bool, Vec<(&'static str, String)>), ToolError> {
        let (was_enabled, _) = retry_on_timeout(|| etcd.client().auth_status()).await?;
        let is_enabled = was_enabled || self.enable_auth(etcd).await?;
        let is_reset = self.set_admin_password(binaries, etcd, is_enabled).await?;
        if has_passwords {
            self.delete_former_passwords(etcd).await?;
        }

        let mut notes = Vec::new();
        if was_enabled {
            replace_administrators(etcd, &self.administrators).await?;
            let users = if is_reset {
                "and the backup had another admin password; managed users get the passwords that the cluster \
                 publishes now, and other users keep those from the backup"
            } else {
                "with its own users and passwords"
            };
            notes.push(("users", format!("the data has authentication enabled, {users}")));
        } else if is_enabled {
            notes.push((
                "users",
                "authentication is enabled, although it was disabled in the backup".to_owned(),
            ));
        } else if self.required_auth.is_some() {
            let note = "authentication is DISABLED, as in the backup, because Quorate has no usable admin password; \
                        enable it again before clients connect";
            notes.push(("users", note.to_owned()));
        }

        let has_password_clients = self.uses_passwords || (is_enabled && has_passwords);
        if has_password_clients && !self.signs_tokens {
            notes.push(("tokens", self.reject_old_tokens(etcd).await.to_owned()));
        }

        Ok((is_enabled, notes))
    }

    /// Enables authentication if the cluster requires it, and returns whether it did.
    async fn enable_auth(&self, etcd: &TemporaryEtcd) -> Result<bool, Failure> {
        let Some(administrators) = &self.required_auth else {
            return Ok(false);
        };

        // Nobody could administer the cluster, or disable authentication again. The reconciler reports the password.
        let has_password = self.admin.as_ref().is_some_and(|password| !password.is_too_long());
        if self.needs_admin && !has_password {
            return Ok(false);
        }

        replace_administrators(etcd, administrators).await?;

        let client = etcd.client();
        if !retry_on_timeout(|| client.has_user(ROOT)).await? {
            client.change_auth(AuthChange::UserAdd(ROOT.into()), None).await?;
        }
        for user in administrators.first().map(String::as_str).into_iter().chain([ROOT]) {
            retry_on_timeout(|| client.change_auth(AuthChange::UserGrant(user.into(), ROOT.into()), None))
                .await?;
        }

        retry_on_timeout(|| client.change_auth(AuthChange::Switch(true), None)).await?;
        Ok(true)
    }

    /// Makes the admin's login work, and returns whether that needed a change.
    async fn set_admin_password(
        &self,
        binaries: &EtcdBinaries,
        etcd: &TemporaryEtcd,
        is_enabled: bool,
    ) -> Result<bool, ToolError> {
        let Some(password) = &self.admin else {
            return Ok(false);
        };

        // The status reports a password that etcd would refuse. It must not keep the data from being restored.
        if password.is_too_long() {
            return Ok(false);
        }

        let client = etcd.client();
        let is_required = is_enabled && self.needs_admin;
        if !is_required && !retry_on_timeout(|| client.has_user(ADMIN)).await? {
            return Ok(false);
        }

        let can_log_in = || retry_on_timeout(|| client.accepts_password(ADMIN, password));
        if is_enabled && can_log_in().await? {
            return Ok(false);
        }

        retry_on_timeout(|| client.recreate_admin(password)).await?;
        if is_enabled && !can_log_in().await? {
            let reason = format!("{ADMIN} cannot log in to the restored data with the current password");
            return Err(ToolError::Refused(binaries.etcd.clone(), reason));
        }

        Ok(true)
    }

    /// Deletes Quorate's users whose passwords the cluster does not publish. Where certificates identify the clients, the
    /// reconciler would leave those passwords in place, and they would work with any certificate.
    async fn delete_former_passwords(&self, etcd: &TemporaryEtcd) -> Result<(), Failure> {
        // Without a password and without certificates, the reconciler could not create the users again.
        if self.needs_admin && self.admin.is_none() {
            return Ok(());
        }

        let client = etcd.client();
        let mut store = AuthStore::default();
        client.read_auth(&mut store).await?;

        let current = self.admin.as_ref().map(Password::role);
        let mut users: Vec<_> = store.users_with_former_passwords(current.as_deref()).cloned().collect();
        if self.admin.is_none() && store.users.contains_key(ADMIN) {
            users.push(ADMIN.into());
        }

        for user in users {
            client.change_auth(AuthChange::UserDelete(user), None).await?;
        }
        Ok(())
    }

    /// Advances the raft log if that is feasible, and returns what running clients have to do. A failure does not
    /// affect the data.
    async fn reject_old_tokens(&self, etcd: &TemporaryEtcd) -> &'static str {
        let mut has_passed = false;
        if self.raft_index <= MAX_INDEX {
            let target = with_margin(self.raft_index);
            let result = tokio::time::timeout(ADVANCE_TIMEOUT, advance(etcd, target)).await;
            has_passed = result == Ok(Ok(()));
        }

        if !has_passed {
            "RESTART ALL CLIENTS THAT USE A PASSWORD, because etcd does not answer requests with their old \
             login tokens"
        } else if self.is_confirmed {
            "etcd rejects the old login tokens, so running clients must log in again"
        } else {
            "restart any password client whose requests hang; etcd rejects old login tokens only as far as \
             the former cluster's history is known"
        }
    }
}

/// Adapts data that does not know the operator to the current certificates. No existing user gains a role.
async fn replace_administrators(etcd: &TemporaryEtcd, administrators: &[String]) -> Result<(), Failure> {
    let Some(operator) = administrators.first() else {
        return Ok(());
    };

    let client = etcd.client();
    let (users, roles) = retry_on_timeout(|| client.user_and_role_names()).await?;
    if users.contains(operator) {
        return Ok(());
    }

    let marker_role = role_of(CLIENT);
    let has_marker_role = roles.contains(&marker_role);
    let mut changes = Vec::new();
    for user in administrators.iter().filter(|user| !users.contains(user)) {
        if user == CLIENT && !has_marker_role {
            changes.push(AuthChange::RoleAdd(marker_role.clone()));
        }
        changes.push(AuthChange::UserAdd(user.clone()));
        changes.push(AuthChange::UserGrant(user.clone(), ROOT.into()));
    }

    // Quorate created this administrator for a managed CA, and the user's CA may issue the name to anyone.
    let has_client = |names: &[String]| names.iter().any(|name| name == CLIENT);
    if has_marker_role && has_client(&users) && !has_client(administrators) {
        changes.push(AuthChange::UserDelete(CLIENT.into()));
        changes.push(AuthChange::RoleDelete(marker_role));
    }

    for change in changes {
        client.change_auth(change, None).await?;
    }

    Ok(())
}

fn with_margin(index: u64) -> u64 {
    index.saturating_add(MIN_MARGIN + index / 10)
}

/// Estimates the raft index after a number of restores, each of which has advanced the log.
pub(super) fn index_after_restores(index: u64, restores: i64) -> u64 {
    (0..restores.min(MAX_RESTORES))
        .fold(index, |index, _| with_margin(index).saturating_add(ADVANCED_ENTRIES))
}

async fn advance(etcd: &TemporaryEtcd, target: u64) -> Result<(), Failure> {
    while let missing @ 1.. = target.saturating_sub(etcd.report().await?.applied_index) {
        let calls = 0..missing.div_ceil(ADVANCED_ENTRIES).min(CONCURRENCY);
        try_join_all(calls.map(|_| retry_on_timeout(|| etcd.client().advance_log()))).await?;
    }
    Ok(())
}
