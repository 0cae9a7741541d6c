//! The first writes to an old cluster, once nothing stands in the way: a claim, and a user for the operator.
//!
//! Both go by the cluster's password, which is kept before. So whoever ends in between finds them to be its own.

use std::collections::BTreeMap;

use jiff::Timestamp;
use quorate_api::{EtcdClusterSpec, Tls};
use quorate_etcd::{MemberClient, http::Http};
use quorate_pki::{Authorities, Entries, Password};
use quorate_plan::{
    EtcdVersion, Side, Sides,
    auth::{ADMIN, AuthChange, ROOT},
    join::{CLAIM, Join, JoinPhase},
    maintenance::quota,
    status::amount,
};

use super::{Access, Inspection, JoinError};

/// Who is about to join.
pub struct Joiner<'a> {
    /// The name of its cluster.
    pub name: &'a str,
    /// Its spec, with all left open that a person left so.
    pub spec: &'a EtcdClusterSpec,
    /// The password of its administrator.
    pub password: Password,
    /// Whether its members listen on the loopback address alone.
    pub local: bool,
}

/// What a platform has to keep, the authorities first.
pub struct Begun {
    /// Those of each side that is under TLS.
    pub authorities: Vec<(Side, Entries)>,
    /// The record.
    pub join: Join,
}

impl Joiner<'_> {
    /// What would be kept. It touches nothing.
    ///
    /// # Errors
    /// All that stands in the way.
    pub fn check(&self, old: &Inspection, access: &Access) -> Result<Begun, JoinError> {
        let runs: Option<EtcdVersion> = old.reports().filter_map(|report| report.version.parse().ok()).max();
        let version = self.spec.version.as_ref().and_then(|version| version.parse().ok()).or(runs);
        let mut obstacles = [old.obstacles.clone(), self.misfits(old)].concat();
        if let Some((version, runs)) = version
            .zip(runs)
            .filter(|(version, runs)| version.minor() != runs.minor() || version.never_ready().is_some())
        {
            obstacles.push(format!("the old members are etcd {runs}, and {version} can't join them: set spec.version to a recent {}", runs.minor()));
        }
        let Some(version) = version.filter(|_| obstacles.is_empty()) else {
            return Err(JoinError(obstacles.join("; ")));
        };
        let secured = Side::ALL.into_iter().filter(|side| *old.tls.get(*side));
        let taken: BTreeMap<_, _> =
            secured.map(|side| Ok((side, access.authorities(side)?))).collect::<Result<_, JoinError>>()?;
        let join = Join {
            cluster_id: old.cluster_id,
            phase: JoinPhase::Joining,
            since: Timestamp::now(),
            endpoints: old
                .members
                .iter()
                .filter_map(|one| Some(one.answer.as_ref()?.0.endpoint().client_url.clone()))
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
        Ok(Begun {
            authorities: taken.into_iter().map(|(side, entries)| (side, written(entries))).collect(),
            join,
        })
    }

    /// What keeps this one from joining, and another one might not.
    fn misfits(&self, old: &Inspection) -> Vec<String> {
        let size = old.reports().map(|report| report.db_size).max().unwrap_or_default();
        let quota = quota(&self.spec.etcd.clone().unwrap_or_default().0);
        let count = i64::try_from(old.members.len()).unwrap_or(i64::MAX);
        let given =
            Sides::each(|side| *old.tls.get(side) && Tls::given(self.spec.tls.as_ref(), side).is_some());
        let checks = [
            (
                self.spec.size < count - 1,
                format!("{count} members outlive more failures than {}: raise spec.size", self.spec.size),
            ),
            (
                quota.is_some_and(|quota| size > quota / 10 * 9),
                format!("the database has {}: raise spec.etcd.quotaBackendBytes", amount(size)),
            ),
            (
                self.local && !old.is_local(),
                "the old members can't reach ports of 127.0.0.1 here: name hosts, by EtcdHosts".into(),
            ),
            (
                !self.local && old.is_local(),
                "the old peer URLs are of 127.0.0.1: change them with `etcdctl member update`".into(),
            ),
            (
                given.peer || given.client,
                "the old authorities are taken over as the cluster's own: leave the modes of spec.tls out"
                    .into(),
            ),
            (
                old.members.iter().any(|one| one.listed.is_named_for(self.name)),
                format!(
                    "old members have names like those of cluster {}: give this one another name",
                    self.name
                ),
            ),
        ];
        let claimed = old.claim.as_deref().filter(|claim| *claim != self.claim()).map(claimed);
        claimed
            .into_iter()
            .chain(checks.into_iter().filter(|(stands, _)| *stands).map(|(_, why)| why))
            .collect()
    }

    fn claim(&self) -> String {
        format!("cluster {}, {}", self.name, self.password.fingerprint())
    }

    /// Checks, and writes.
    ///
    /// # Errors
    /// What stands in the way. What was written is taken back then, if the cluster answers.
    pub async fn begin(&self, old: &Inspection, access: &Access) -> Result<Begun, JoinError> {
        let begun = self.check(old, access)?;
        if let Some(signed) = old.client.signs_tokens().await {
            self.check_tokens(signed)?;
        }
        let claim = old.client.claim(&self.claim()).await?;
        if claim != self.claim() {
            return Err(JoinError(claimed(&claim)));
        }
        if old.auth.enabled
            && let Err(error) = self.make_admin(old, access).await
        {
            if !old.auth.users.contains_key(ADMIN) {
                let _ = old.client.change_auth(AuthChange::UserDelete(ADMIN.into()), None).await;
            }
            let _ = old.client.release_claim().await;
            return Err(error);
        }
        Ok(begun)
    }

    async fn make_admin(&self, old: &Inspection, access: &Access) -> Result<(), JoinError> {
        let password = Some(self.password.clone());
        if !old.auth.users.contains_key(ADMIN) {
            old.client.change_auth(AuthChange::UserAddWithPassword(ADMIN.into()), password.clone()).await?;
        }
        let admin = MemberClient::new(
            old.client.endpoint().clone(),
            Http::with(access.signed().with_password(password)),
            None,
        );
        let refused = || match old.auth.users.contains_key(ADMIN) {
            true => JoinError(format!(
                "the operator can't log in as {ADMIN}. If that user is from before, make another one with a password and the role \
                 root, name that in `login`, and only then delete {ADMIN}"
            )),
            false => {
                JoinError(format!("the cluster did not answer the login of {ADMIN} in time: try it again"))
            }
        };
        self.check_tokens(admin.signs_tokens().await.ok_or_else(refused)?)?;
        Ok(old.client.change_auth(AuthChange::UserGrant(ADMIN.into(), ROOT.into()), None).await?)
    }

    /// The random part of a simple token is chosen by the member that is logged in to, and one that signs tokens chooses none.
    fn check_tokens(&self, signed: bool) -> Result<(), JoinError> {
        let own = self.spec.etcd.as_ref().and_then(|etcd| etcd.0.extra_args.get("auth-token"));
        let (who, remedy) = match (signed, own.is_some_and(|kind| kind.starts_with("jwt"))) {
            (true, false) => ("old", "give the new ones the same auth-token and key in"),
            (false, true) => ("new", "until the join is finished, leave auth-token out of"),
            (true, true) | (false, false) => return Ok(()),
        };
        Err(JoinError(format!(
            "the {who} members give JSON Web Tokens, and beside them the tokens of others can be guessed: {remedy} spec.etcd.extraArgs"
        )))
    }
}

fn claimed(claim: &str) -> String {
    format!("another Quorate is joining it ({claim:?}); if that is gone for good, run `etcdctl del {CLAIM}`")
}
