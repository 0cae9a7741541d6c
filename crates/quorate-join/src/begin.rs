//! Runs the preflight checks and makes the first writes to the source cluster: the claim key, which keeps
//! other Quorate clusters from migrating it, and an admin user for the operator.
//!
//! Both writes derive from the cluster's admin password, which is stored beforehand. After a crash between
//! the writes, the next attempt therefore recognizes them as its own.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorate_api::{EtcdClusterSpec, Tls};
use quorate_etcd::{MemberClient, http::Http};
use quorate_pki::{CaSet, Entries, Password};
use quorate_plan::{
    EtcdVersion, Side,
    auth::{ADMIN, AuthChange, ROOT},
    join::{CLAIM_KEY, Join, JoinPhase},
    quota,
};

use super::{Access, Inspection, JoinError};

/// The Quorate cluster whose members are about to join the source cluster.
pub struct Joiner<'a> {
    /// The cluster name.
    pub name: &'a str,
    /// The spec as the user wrote it, without defaults filled in.
    pub spec: &'a EtcdClusterSpec,
    /// The cluster's admin password.
    pub password: Password,
    /// Whether the members listen only on the loopback address.
    pub local: bool,
}

/// The state that the platform must store when a migration begins. Store the CAs first.
pub struct MigrationStart {
    /// The CAs taken over from the source cluster, for peer TLS and client TLS where enabled.
    pub authorities: Vec<(Side, Entries)>,
    /// The migration record.
    pub join: Join,
}

impl Joiner<'_> {
    /// Runs the preflight checks and returns the state to store. Makes no changes.
    ///
    /// # Errors
    /// Returns an error that lists everything that blocks the migration.
    pub fn check(&self, source: &Inspection, access: &Access) -> Result<MigrationStart, JoinError> {
        let running: Option<EtcdVersion> =
            source.reports().filter_map(|report| report.version.parse().ok()).max();
        let version = self.spec.version.as_ref().and_then(|version| version.parse().ok()).or(running);

        let mut obstacles = [source.obstacles.clone(), self.incompatibilities(source)].concat();
        if let Some((version, running)) = version.zip(running)
            && !can_join(version, running)
        {
            obstacles.push(format!(
                "etcd {version} cannot join source members that run {running}: set spec.version to a recent \
                 {} release",
                running.minor()
            ));
        }

        let version = match version {
            Some(version) if obstacles.is_empty() => version,
            _ => return Err(JoinError(obstacles.join("; "))),
        };

        let mut authorities = BTreeMap::new();
        for side in Side::ALL {
            if *source.tls.get(side) {
                authorities.insert(side, access.authorities(side)?);
            }
        }

        let endpoints = source
            .members
            .iter()
            .filter_map(|member| member.answer.as_ref())
            .map(|(client, _)| client.endpoint().client_url.clone())
            .collect();
        let trusted_cas = authorities
            .values()
            .flat_map(|files| CaSet::from_entries(files).observed().trusted())
            .collect();
        let join = Join {
            cluster_id: source.cluster_id,
            phase: JoinPhase::Joining,
            since: Timestamp::now(),
            endpoints,
            version,
            tls: source.tls,
            authorities: trusted_cas,
            made_admin: source.auth.enabled,
        };

        let authorities = authorities.into_iter().map(|(side, files)| (side, to_entries(files))).collect();
        Ok(MigrationStart { authorities, join })
    }

    /// Returns the obstacles that depend on this cluster's name, spec or platform.
    fn incompatibilities(&self, source: &Inspection) -> Vec<String> {
        let mut obstacles = Vec::new();
        if let Some(claim) = &source.claim
            && *claim != self.claim()
        {
            obstacles.push(already_claimed(claim));
        }

        let count = i64::try_from(source.members.len()).unwrap_or(i64::MAX);
        if self.spec.size < count - 1 {
            obstacles.push(format!(
                "a cluster of {} tolerates fewer failures than the {count} source members: raise spec.size",
                self.spec.size
            ));
        }

        let db_size = source.reports().map(|report| report.db_size).max().unwrap_or_default();
        if let Some(reason) = quota::refusal(&self.spec.etcd.clone().unwrap_or_default().0, db_size) {
            obstacles.push(format!("the source cluster has too much data for the spec, because {reason}"));
        }

        if self.local && !source.is_local() {
            obstacles.push(
                "the source members cannot reach local mode members on 127.0.0.1: list hosts in an EtcdHosts \
                 document"
                    .into(),
            );
        }
        if !self.local && source.is_local() {
            obstacles.push(
                "the source peer URLs use a loopback address: change them with `etcdctl member update`"
                    .into(),
            );
        }

        let has_external_ca = Side::ALL.into_iter().any(|side| {
            *source.tls.get(side) && Tls::external_source(self.spec.tls.as_ref(), side).is_some()
        });
        if has_external_ca {
            obstacles.push(
                "a migration takes over the CAs of the source cluster: remove the modes from spec.tls".into(),
            );
        }

        if source.members.iter().any(|member| member.listed.is_named_for(self.name)) {
            obstacles.push(format!(
                "source members have names in the format of the members of cluster {}: choose another \
                 cluster name",
                self.name
            ));
        }

        obstacles
    }

    fn claim(&self) -> String {
        format!("cluster {}, {}", self.name, self.password.fingerprint())
    }

    /// Runs the preflight checks, writes the claim key, and creates the admin user if authentication is
    /// enabled.
    ///
    /// # Errors
    /// Returns an error if a check or a write fails. If creating the admin user fails, the writes are rolled
    /// back, provided that the source cluster is reachable.
    pub async fn begin(&self, source: &Inspection, access: &Access) -> Result<MigrationStart, JoinError> {
        let migration = self.check(source, access)?;
        if let Some(source_uses_jwt) = source.client.signs_tokens().await {
            self.check_tokens(source_uses_jwt)?;
        }

        let claim = source.client.claim(&self.claim()).await?;
        if claim != self.claim() {
            return Err(JoinError(already_claimed(&claim)));
        }

        if source.auth.enabled {
            let result = self.create_admin_or_undo(source, access).await;
            if let Err(error) = result {
                let _ = source.client.release_claim().await;
                return Err(error);
            }
        }

        Ok(migration)
    }

    /// Creates the admin user in a cluster that is adopted on its own hosts, which needs no claim.
    ///
    /// # Errors
    /// Returns an error if the auth tokens are incompatible or the user cannot be created.
    pub async fn add_admin(&self, source: &Inspection, access: &Access) -> Result<(), JoinError> {
        if let Some(source_uses_jwt) = source.client.signs_tokens().await {
            self.check_tokens(source_uses_jwt)?;
        }
        self.create_admin_or_undo(source, access).await
    }

    async fn create_admin_or_undo(&self, source: &Inspection, access: &Access) -> Result<(), JoinError> {
        let result = self.create_admin(source, access).await;
        if result.is_err() && !source.auth.users.contains_key(ADMIN) {
            let _ = source.client.change_auth(AuthChange::UserDelete(ADMIN.into()), None).await;
        }
        result
    }

    async fn create_admin(&self, source: &Inspection, access: &Access) -> Result<(), JoinError> {
        let password = Some(self.password.clone());
        if !source.auth.users.contains_key(ADMIN) {
            let add_user = AuthChange::UserAddWithPassword(ADMIN.into());
            source.client.change_auth(add_user, password.clone()).await?;
        }

        let http = Http::with(access.issue_credentials().with_password(password));
        let admin = MemberClient::new(source.client.endpoint().clone(), http, None);
        if source.auth.enabled {
            let source_uses_jwt = admin.signs_tokens().await.ok_or_else(|| login_error(source))?;
            self.check_tokens(source_uses_jwt)?;
        }

        let grant_root = AuthChange::UserGrant(ADMIN.into(), ROOT.into());
        Ok(source.client.change_auth(grant_root, None).await?)
    }

    /// Checks that the source members and the new members use the same type of auth token.
    ///
    /// The member that handles a login chooses the random part of a simple token. A member that issues JWTs
    /// chooses none, so simple tokens can be guessed in a cluster that mixes both types.
    fn check_tokens(&self, source_uses_jwt: bool) -> Result<(), JoinError> {
        let auth_token = self.spec.etcd.as_ref().and_then(|etcd| etcd.0.extra_args.get("auth-token"));
        let spec_uses_jwt = auth_token.is_some_and(|kind| kind.starts_with("jwt"));
        if source_uses_jwt == spec_uses_jwt {
            return Ok(());
        }

        let (who, remedy) = if source_uses_jwt {
            ("source", "set the same auth-token and key for the new members in")
        } else {
            ("new", "until the migration is finished, remove auth-token from")
        };

        Err(JoinError(format!(
            "only the {who} members issue JSON Web Tokens, which makes the tokens of the other members \
             guessable: {remedy} spec.etcd.extraArgs"
        )))
    }
}

fn can_join(version: EtcdVersion, running: EtcdVersion) -> bool {
    version.minor() == running.minor() && version.never_ready().is_none()
}

fn to_entries(files: BTreeMap<String, String>) -> Entries {
    files.into_iter().map(|(name, text)| (name, Some(text))).collect()
}

fn login_error(source: &Inspection) -> JoinError {
    if source.auth.users.contains_key(ADMIN) {
        JoinError(format!(
            "cannot log in to the source cluster as {ADMIN}. If that user is left over from an earlier \
             cluster, create another user with a password and the root role, put its credentials in \
             the manifest's login field, and only then delete {ADMIN}"
        ))
    } else {
        JoinError(format!("timed out logging in to the source cluster as {ADMIN}: try again"))
    }
}

fn already_claimed(claim: &str) -> String {
    format!(
        "another Quorate cluster is migrating the source cluster ({claim:?}); if that Quorate cluster no \
         longer exists, run `etcdctl del {CLAIM_KEY}`"
    )
}
