//! Password authentication and its cached token.
//!
//! A login costs the member about 100 ms and a write to its log, so unary calls log in only after a
//! rejection.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use etcd_client::{AuthClient, Error};
use hyper::header::HeaderValue;
use parking_lot::Mutex;
use quorate_pki::Password;
use quorate_plan::auth::ADMIN;

use super::{SLOW_PEER_TIMEOUT, class::strip_component};

/// The back-off after etcd rejects the password.
const BACKOFF: Duration = Duration::from_secs(3);

/// Why a login has not returned a token.
#[derive(Debug)]
pub(super) enum LoginError {
    /// There is no password, or etcd has rejected it.
    NoValidPassword,
    /// etcd has not judged the password, for this reason.
    Undecided(String),
}

/// A user and password. Clones share the token, which is valid on every member that was running when it was
/// issued.
#[derive(Debug, Clone)]
pub struct Login(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    user: String,
    password: Password,
    /// The passwords to try if etcd rejects `password`.
    former: Vec<Password>,
    token: Mutex<Option<HeaderValue>>,
    failure: Mutex<Option<FailedLogin>>,
}

/// Why the last login has failed.
#[derive(Debug, Clone, Copy)]
enum FailedLogin {
    /// etcd rejected the password at this time. Only a successful login supersedes that.
    Rejected(Instant),
    Undecided,
}

impl PartialEq for Login {
    fn eq(&self, other: &Self) -> bool {
        self.user() == other.user() && self.password() == other.password() && self.0.former == other.0.former
    }
}

impl Login {
    /// Creates a login for `user`.
    pub fn new(user: &str, password: Password) -> Self {
        Self::from_passwords(user, password, Vec::new())
    }

    /// Returns a login that falls back to the `former` passwords, which etcd may still have during a rotation or
    /// after a restore.
    #[must_use]
    pub fn with_former(&self, former: Vec<Password>) -> Self {
        Self::from_passwords(self.user(), self.password().clone(), former)
    }

    pub(super) fn without_token(&self) -> Self {
        self.with_former(self.0.former.clone())
    }

    fn from_passwords(user: &str, password: Password, former: Vec<Password>) -> Self {
        Self(Arc::new(Inner {
            user: user.to_owned(),
            password,
            former,
            token: Mutex::default(),
            failure: Mutex::default(),
        }))
    }

    /// Creates a login for the admin user that Quorate manages.
    pub fn for_admin(password: Password) -> Self {
        Self::new(ADMIN, password)
    }

    /// Returns the user name.
    pub fn user(&self) -> &str {
        &self.0.user
    }

    /// Returns the password.
    pub fn password(&self) -> &Password {
        &self.0.password
    }

    pub(super) fn token(&self) -> Option<HeaderValue> {
        self.0.token.lock().clone()
    }

    /// Returns whether the last login has failed without a verdict on the password, as on an overloaded member.
    pub fn is_undecided(&self) -> bool {
        matches!(*self.0.failure.lock(), Some(FailedLogin::Undecided))
    }

    /// Requests a new token. That fails on a learner and without a quorum.
    pub(super) async fn renew(&self, auth: AuthClient) -> Result<(), LoginError> {
        if matches!(*self.0.failure.lock(), Some(FailedLogin::Rejected(at)) if at.elapsed() < BACKOFF) {
            return Err(LoginError::NoValidPassword);
        }

        let result = self.request_token(auth).await;
        let mut failure = self.0.failure.lock();
        *failure = match result {
            Ok(()) => None,
            Err(LoginError::NoValidPassword) => Some(FailedLogin::Rejected(Instant::now())),
            Err(LoginError::Undecided(_)) => failure.or(Some(FailedLogin::Undecided)),
        };
        result
    }

    async fn request_token(&self, mut auth: AuthClient) -> Result<(), LoginError> {
        for password in std::iter::once(self.password()).chain(&self.0.former) {
            let request = auth.authenticate(self.user().to_owned(), password.reveal().to_owned());
            match tokio::time::timeout(SLOW_PEER_TIMEOUT, request).await {
                Ok(Ok(response)) => {
                    let mut token = HeaderValue::from_str(response.token()).ok();
                    if let Some(token) = &mut token {
                        token.set_sensitive(true);
                    }
                    *self.0.token.lock() = token;
                    return Ok(());
                }
                Ok(Err(error)) if is_wrong_password(&error) => {}
                Ok(Err(Error::GRpcStatus(status))) => {
                    return Err(LoginError::Undecided(strip_component(status.message()).to_owned()));
                }
                Ok(Err(error)) => return Err(LoginError::Undecided(error.to_string())),
                Err(_) => {
                    return Err(LoginError::Undecided(format!(
                        "no response within {} s",
                        SLOW_PEER_TIMEOUT.as_secs()
                    )));
                }
            }
        }

        // Drop the token, because etcd prefers even an invalid token to the client certificate.
        *self.0.token.lock() = None;
        Err(LoginError::NoValidPassword)
    }
}

/// Returns whether a login failed because the user is unknown, has another password or has none.
pub(super) fn is_wrong_password(error: &Error) -> bool {
    error.to_string().contains("authentication failed")
}
