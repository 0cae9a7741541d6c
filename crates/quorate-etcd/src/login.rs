//! A user with a password, and the token that etcd gave for it.
//!
//! Logging in takes a member a tenth of a second and a write to its log, so it is done only once a call was refused.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use etcd_client::AuthClient;
use hyper::header::HeaderValue;
use parking_lot::Mutex;
use quorate_pki::Password;
use quorate_plan::auth::ADMIN;

const TIMEOUT: Duration = Duration::from_secs(3);
/// How long a password that etcd refused is not tried again.
const PAUSE: Duration = Duration::from_secs(3);

/// Whom to log in as. Its clones share the token, which all members know that ran when it was made.
#[derive(Debug, Clone)]
pub struct Login(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    user: String,
    password: Password,
    token: Mutex<Option<HeaderValue>>,
    refused: Mutex<Option<Instant>>,
}

impl PartialEq for Login {
    fn eq(&self, other: &Self) -> bool {
        (self.user(), self.password()) == (other.user(), other.password())
    }
}

impl Login {
    /// As any user.
    pub fn new(user: &str, password: Password) -> Self {
        Self(Arc::new(Inner {
            user: user.to_owned(),
            password,
            token: Mutex::default(),
            refused: Mutex::default(),
        }))
    }

    /// As the administrator that Quorate makes.
    pub fn of_admin(password: Password) -> Self {
        Self::new(ADMIN, password)
    }

    /// The user.
    pub fn user(&self) -> &str {
        &self.0.user
    }

    /// Its password.
    pub fn password(&self) -> &Password {
        &self.0.password
    }

    pub(super) fn token(&self) -> Option<HeaderValue> {
        self.0.token.lock().clone()
    }

    /// Gets another token, and answers whether that worked. A learner gives none, nor does a member without a quorum.
    pub(super) async fn renew(&self, mut auth: AuthClient) -> bool {
        if self.0.refused.lock().is_some_and(|at| at.elapsed() < PAUSE) {
            return false;
        }
        let asked = auth.authenticate(self.user().to_owned(), self.password().reveal().to_owned());
        match tokio::time::timeout(TIMEOUT, asked).await {
            Ok(Ok(answer)) => {
                let mut token = HeaderValue::from_str(answer.token()).ok();
                token.iter_mut().for_each(|token| token.set_sensitive(true));
                *self.0.token.lock() = token;
                true
            }
            Ok(Err(error)) if error.to_string().contains("authentication failed") => {
                // etcd prefers even a bad token to a certificate.
                *self.0.token.lock() = None;
                *self.0.refused.lock() = Some(Instant::now());
                false
            }
            Ok(Err(_)) | Err(_) => false,
        }
    }
}
