//! Users and roles. etcd sends even the reads among these calls through raft, so every call appends to each
//! member's log.

use etcd_client::{PermissionType, RoleRevokePermissionOptions, UserAddOptions};
use futures::{StreamExt, TryStreamExt, stream};
use hyper::http::uri::PathAndQuery;
use quorate_pki::Password;
use quorate_plan::auth::{
    ADMIN, AccessLevel, AuthChange, AuthStore, MARKER_PREFIX, Permission, ROLE_PREFIX, ROOT,
};

use super::{Call, MemberClient, client::Result, login::is_wrong_password};

/// The number of concurrent reads. Concurrent reads share one fsync of the log.
const CONCURRENCY: usize = 16;

/// etcd's `AuthStatusResponse`, which etcd-client 0.21 lacks.
#[derive(prost::Message)]
struct AuthStatus {
    #[prost(bool, tag = "2")]
    enabled: bool,
    #[prost(uint64, tag = "3")]
    revision: u64,
}

impl MemberClient {
    /// Makes the password of this client's login the one that etcd has for that user. Changes nothing if the
    /// password works already, or if the user does not exist.
    ///
    /// # Errors
    /// Fails if a call fails, for example because neither a certificate nor a former password is accepted.
    pub async fn apply_password(&self) -> Result<()> {
        let Some(login) = self.inner.http.credentials().login.clone() else {
            return Ok(());
        };

        self.grpc(Call::ChangeAuth, async move |mut etcd| {
            let user = login.user().to_owned();
            let password = login.password().reveal().to_owned();
            let is_accepted = etcd.auth.authenticate(user.clone(), password.clone()).await.is_ok();
            if is_accepted {
                return Ok(());
            }

            let user_exists = etcd.auth.user_list().await?.users().contains(&user);
            if !user_exists {
                return Ok(());
            }

            etcd.auth.user_change_password(user, password).await.map(drop)
        })
        .await
    }

    /// Returns whether authentication is enabled, and the revision of the auth store.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](crate::Failure).
    pub async fn auth_status(&self) -> Result<(bool, u64)> {
        self.grpc(Call::ReadAuth, async move |etcd| {
            let mut grpc = tonic::client::Grpc::new(*etcd.raw);
            grpc.ready().await.map_err(tonic::Status::from_error)?;

            let path = PathAndQuery::from_static("/etcdserverpb.Auth/AuthStatus");
            let response = grpc
                .unary(tonic::Request::new(()), path, tonic_prost::ProstCodec::default())
                .await?;
            let AuthStatus { enabled, revision } = response.into_inner();
            Ok((enabled, revision))
        })
        .await
    }

    /// Reads all users, and the roles that Quorate manages, into `store`.
    ///
    /// # Errors
    /// Fails if a call fails, or a user or role is deleted during the read.
    pub async fn read_auth(&self, store: &mut AuthStore) -> Result<()> {
        let users = self
            .grpc(Call::ReadAuth, async move |mut etcd| etcd.auth.user_list().await)
            .await?;
        let users = stream::iter(users.users().to_vec()).map(|user| self.user(user));
        store.users = users.buffer_unordered(CONCURRENCY).try_collect().await?;

        let mut roles = self
            .grpc(Call::ReadAuth, async move |mut etcd| etcd.auth.role_list().await)
            .await?
            .roles()
            .to_vec();
        roles.retain(|role| role.starts_with(ROLE_PREFIX));
        store.roles = stream::iter(roles)
            .map(|role| self.role(role))
            .buffer_unordered(CONCURRENCY)
            .try_collect()
            .await?;

        Ok(())
    }

    async fn user(&self, name: String) -> Result<(String, Vec<String>)> {
        let requested = name.clone();
        let response = self
            .grpc(Call::ReadAuth, async move |mut etcd| etcd.auth.user_get(requested).await)
            .await?;
        Ok((name, response.roles().to_vec()))
    }

    async fn role(&self, name: String) -> Result<(String, Vec<Permission>)> {
        if name.starts_with(MARKER_PREFIX) {
            return Ok((name, Vec::new()));
        }

        let requested = name.clone();
        let response = self
            .grpc(Call::ReadAuth, async move |mut etcd| etcd.auth.role_get(requested).await)
            .await?;

        let permissions = response.permissions().into_iter().map(|permission| Permission {
            from: permission.key().into(),
            to: permission.range_end().into(),
            may: access_level(&permission),
        });
        Ok((name, permissions.collect()))
    }

    /// Returns whether `user` can log in with `password`.
    ///
    /// # Errors
    /// Fails if etcd does not judge the password, for example because authentication is disabled.
    pub async fn accepts_password(&self, user: &str, password: &Password) -> Result<bool> {
        let user = user.to_owned();
        let password = password.reveal().to_owned();

        self.grpc(Call::ChangeAuth, async move |mut etcd| {
            match etcd.auth.authenticate(user, password).await {
                Err(error) if is_wrong_password(&error) => Ok(false),
                response => response.map(|_| true),
            }
        })
        .await
    }

    /// Returns whether a user exists.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](crate::Failure).
    pub async fn has_user(&self, user: &str) -> Result<bool> {
        let response = self
            .grpc(Call::ReadAuth, async move |mut etcd| etcd.auth.user_list().await)
            .await?;
        Ok(response.users().iter().any(|name| name == user))
    }

    /// Returns the names of all users and of all roles.
    ///
    /// # Errors
    /// Returns a classified [`Failure`](crate::Failure).
    pub async fn user_and_role_names(&self) -> Result<(Vec<String>, Vec<String>)> {
        self.grpc(Call::ReadAuth, async move |mut etcd| {
            let users = etcd.auth.user_list().await?.users().to_vec();
            let roles = etcd.auth.role_list().await?.roles().to_vec();
            Ok((users, roles))
        })
        .await
    }

    /// Replaces the admin user with one that has this password and the `root` role. The caller must be another user.
    ///
    /// # Errors
    /// Fails if a call fails. It is safe to repeat.
    pub async fn recreate_admin(&self, password: &Password) -> Result<()> {
        if self.has_user(ADMIN).await? {
            self.change_auth(AuthChange::UserDelete(ADMIN.into()), None).await?;
        }
        self.change_auth(AuthChange::UserAddWithPassword(ADMIN.into()), Some(password.clone()))
            .await?;
        self.change_auth(AuthChange::UserGrant(ADMIN.into(), ROOT.into()), None).await
    }

    /// Applies one change to the auth store. `password` is that of a user whom the change adds with one.
    ///
    /// # Errors
    /// Fails if the call fails. etcd may also reject a change that was already applied.
    pub async fn change_auth(&self, change: AuthChange, password: Option<Password>) -> Result<()> {
        self.grpc(Call::ChangeAuth, async move |etcd| {
            let mut auth = etcd.auth;
            match change {
                AuthChange::RoleAdd(role) => auth.role_add(role).await.map(drop),
                AuthChange::RoleGrant(role, Permission { from, to, may }) => {
                    let permission =
                        etcd_client::Permission::new(permission_type(may), from).with_range_end(to);
                    auth.role_grant_permission(role, permission).await.map(drop)
                }
                AuthChange::RoleRevoke(role, Permission { from, to, .. }) => {
                    let range = RoleRevokePermissionOptions::new().with_range_end(to);
                    auth.role_revoke_permission(role, from, Some(range)).await.map(drop)
                }
                AuthChange::RoleDelete(role) => auth.role_delete(role).await.map(drop),
                AuthChange::UserAdd(user) => {
                    let options = UserAddOptions::new().with_no_pwd();
                    auth.user_add(user, "", Some(options)).await.map(drop)
                }
                AuthChange::UserAddWithPassword(user) => {
                    let password = password.ok_or_else(|| {
                        etcd_client::Error::InvalidArgs("the admin password is not available".into())
                    })?;
                    auth.user_add(user, password.reveal(), None).await.map(drop)
                }
                AuthChange::UserGrant(user, role) => auth.user_grant_role(user, role).await.map(drop),
                AuthChange::UserDelete(user) => auth.user_delete(user).await.map(drop),
                AuthChange::Switch(true) => auth.auth_enable().await.map(drop),
                AuthChange::Switch(false) => auth.auth_disable().await.map(drop),
            }
        })
        .await
    }
}

fn access_level(permission: &etcd_client::Permission) -> AccessLevel {
    [AccessLevel::Read, AccessLevel::Write]
        .into_iter()
        .find(|level| permission_type(*level) as i32 == permission.get_type())
        .unwrap_or(AccessLevel::ReadWrite)
}

fn permission_type(level: AccessLevel) -> PermissionType {
    match level {
        AccessLevel::Read => PermissionType::Read,
        AccessLevel::Write => PermissionType::Write,
        AccessLevel::ReadWrite => PermissionType::Readwrite,
    }
}
