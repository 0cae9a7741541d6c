//! Runs the preflight checks and makes the first writes to the source cluster: the claim key, which keeps
//! other Quorate clusters from migrating it, and an admin user for the operator.
//!
//! Both writes derive from the cluster's admin password, which is stored beforehand. After a crash between
//! the writes, the next attempt therefore recognizes them as its own.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorate_api::{EtcdClusterSpec, Tls};
use quorate_etcd::{MemberClient, http::Http};
use quorate_pki::{Authorities, Entries, Password};
use quorate_plan::{
    EtcdVersion, Side, Sides,
    auth::{ADMIN, AuthChange, ROOT},
    join::{CLAIM_KEY, Join, JoinPhase},
    maintenance::quota,
    status::amount,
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
    pub fn check(&self, old: &Inspection, access: &Access) -> Result<MigrationStart, JoinError> {
        let running: Option<EtcdVersion> =
            old.reports().filter_map(|report| report.version.parse().ok()).max();
        let version = self.spec.version.as_ref().and_then(|version| version.parse().ok()).or(running);
        let mut obstacles = [old.obstacles.clone(), self.incompatibilities(old)].concat();
        if let Some((version, running)) = version.zip(running).filter(|(version, running)| {
            version.minor() != running.minor() || version.never_ready().is_some()
        }) {
            obstacles.push(format!(
                "etcd {version} cannot join source members that run {running}: set spec.version to a recent \
                 {} release",
                running.minor()
            ));
        }
        let Some(version) = version.filter(|_| obstacles.is_empty()) else {
            return Err(JoinError(obstacles.join("; ")));
        };
        let secured = Side::ALL.into_iter().filter(|side| *old.tls.get(*side));
        let taken: BTreeMap<_, _> = secured
            .map(|side| Ok((side, access.authorities(side)?)))
            .collect::<Result<_, JoinError>>()?;
        let join = Join {
            cluster_id: old.cluster_id,
            phase: JoinPhase::Joining,
            since: Timestamp::now(),
            endpoints: old
                .members
                .iter()
                .filter_map(|member| Some(member.answer.as_ref()?.0.endpoint().client_url.clone()))
                .collect(),
            version,
            tls: old.tls,
            authorities: taken
                .values()
                .flat_map(|entries| Authorities::of(entries).observed().trusted())
                .collect(),
            made_admin: old.auth.enabled,
        };
        let written =
            |entries: BTreeMap<_, _>| entries.into_iter().map(|(name, text)| (name, Some(text))).collect();
        Ok(MigrationStart {
            authorities: taken.into_iter().map(|(side, entries)| (side, written(entries))).collect(),
            join,
        })
    }

    /// Returns the obstacles that depend on this cluster's name, spec or platform.
    fn incompatibilities(&self, old: &Inspection) -> Vec<String> {
        let size = old.reports().map(|report| report.db_size).max().unwrap_or_default();
        let quota = quota(&self.spec.etcd.clone().unwrap_or_default().0);
        let count = i64::try_from(old.members.len()).unwrap_or(i64::MAX);
        let external = Sides::each(|side| {
            *old.tls.get(side) && Tls::external_source(self.spec.tls.as_ref(), side).is_some()
        });
        let checks = [
            (
                self.spec.size < count - 1,
                format!(
                    "a cluster of {} tolerates fewer failures than the {count} source members: raise \
                     spec.size",
                    self.spec.size
                ),
            ),
            (
                quota.is_some_and(|quota| size > quota / 10 * 9),
                format!(
                    "the source database ({}) exceeds 90% of the quota: raise spec.etcd.quotaBackendBytes",
                    amount(size)
                ),
            ),
            (
                self.local && !old.is_local(),
                "the source members cannot reach local mode members on 127.0.0.1: list hosts in an EtcdHosts \
                 document"
                    .into(),
            ),
            (
                !self.local && old.is_local(),
                "the source peer URLs use a loopback address: change them with `etcdctl member update`".into(),
            ),
            (
                external.peer || external.client,
                "a migration takes over the CAs of the source cluster: remove the modes from spec.tls"
                    .into(),
            ),
            (
                old.members.iter().any(|member| member.listed.is_named_for(self.name)),
                format!(
                    "source members have names in the format of the members of cluster {}: choose another \
                     cluster name",
                    self.name
                ),
            ),
        ];
        let claimed = old.claim.as_deref().filter(|claim| *claim != self.claim()).map(already_claimed);
        claimed
            .into_iter()
            .chain(checks.into_iter().filter(|(applies, _)| *applies).map(|(_, reason)| reason))
            .collect()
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
    pub async fn begin(&self, old: &Inspection, access: &Access) -> Result<MigrationStart, JoinError> {
        let migration = self.check(old, access)?;
        if let Some(signed) = old.client.signs_tokens().await {
            self.check_tokens(signed)?;
        }
        let claim = old.client.claim(&self.claim()).await?;
        if claim != self.claim() {
            return Err(JoinError(already_claimed(&claim)));
        }
        if old.auth.enabled
            && let Err(error) = self.create_admin_or_undo(old, access).await
        {
            let _ = old.client.release_claim().await;
            return Err(error);
        }
        Ok(migration)
    }

    /// Creates the admin user in a cluster that is adopted on its own hosts, which needs no claim.
    ///
    /// # Errors
    /// Returns an error if the auth tokens are incompatible or the user cannot be created.
    pub async fn add_admin(&self, old: &Inspection, access: &Access) -> Result<(), JoinError> {
        if let Some(signed) = old.client.signs_tokens().await {
            self.check_tokens(signed)?;
        }
        self.create_admin_or_undo(old, access).await
    }

    async fn create_admin_or_undo(&self, old: &Inspection, access: &Access) -> Result<(), JoinError> {
        let created = self.create_admin(old, access).await;
        if created.is_err() && !old.auth.users.contains_key(ADMIN) {
            let _ = old.client.change_auth(AuthChange::UserDelete(ADMIN.into()), None).await;
        }
        created
    }

    async fn create_admin(&self, old: &Inspection, access: &Access) -> Result<(), JoinError> {
        let password = Some(self.password.clone());
        if !old.auth.users.contains_key(ADMIN) {
            old.client
                .change_auth(AuthChange::UserAddWithPassword(ADMIN.into()), password.clone())
                .await?;
        }
        let admin = MemberClient::new(
            old.client.endpoint().clone(),
            Http::with(access.signed().with_password(password)),
            None,
        );
        let refused = || match old.auth.users.contains_key(ADMIN) {
            true => JoinError(format!(
                "cannot log in to the source cluster as {ADMIN}. If that user is left over from an earlier \
                 cluster, create another user with a password and the root role, put its credentials in \
                 the manifest's login field, and only then delete {ADMIN}"
            )),
            false => JoinError(format!("timed out logging in to the source cluster as {ADMIN}: try again")),
        };
        if old.auth.enabled {
            self.check_tokens(admin.signs_tokens().await.ok_or_else(refused)?)?;
        }
        Ok(old
            .client
            .change_auth(AuthChange::UserGrant(ADMIN.into(), ROOT.into()), None)
            .await?)
    }

    /// Checks that the source members and the new members use the same type of auth token.
    ///
    /// The member that handles a login chooses the random part of a simple token. A member that issues JWTs
    /// chooses none, so simple tokens can be guessed in a cluster that mixes both types.
    fn check_tokens(&self, signed: bool) -> Result<(), JoinError> {
        let extra_args = self.spec.etcd.as_ref().and_then(|etcd| etcd.0.extra_args.get("auth-token"));
        let (who, remedy) = match (signed, extra_args.is_some_and(|kind| kind.starts_with("jwt"))) {
            (true, false) => ("source", "set the same auth-token and key for the new members in"),
            (false, true) => ("new", "until the migration is finished, remove auth-token from"),
            (true, true) | (false, false) => return Ok(()),
        };
        Err(JoinError(format!(
            "only the {who} members issue JSON Web Tokens, which makes the tokens of the other members \
             guessable: {remedy} spec.etcd.extraArgs"
        )))
    }
}

fn already_claimed(claim: &str) -> String {
    format!(
        "another Quorate cluster is migrating the source cluster ({claim:?}); if that Quorate cluster no \
         longer exists, run `etcdctl del {CLAIM_KEY}`"
    )
}
