//! How the operator talks to the members of a cluster: with certificates that are made for it alone and never stored.

use std::{sync::Arc, time::Duration};

use jiff::Timestamp;
use parking_lot::Mutex;
use quorate_pki::{Authorities, Certificate, PkiError, Request, SecretKey};
use quorate_plan::{OPERATOR, Sides, certificates::renewal, transport::AuthorityId};
use rustls::{ClientConfig, pki_types::ServerName};

use super::credentials::{Credentials, CredentialsError, config as tls_config};

/// Why the operator has no certificate.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// It can't be made.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// It can't be used.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
}

/// What one shows to others, and whom one trusts, in PEM.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// As whom.
    pub certificate: String,
    /// Its key.
    pub key: SecretKey,
    /// Whom to trust.
    pub authorities: String,
}

impl Identity {
    /// What to connect with.
    ///
    /// # Errors
    /// When something in it is not what it should be.
    pub fn config(&self) -> Result<ClientConfig, CredentialsError> {
        tls_config(&self.authorities, Some((&self.certificate, &self.key)))
    }
}

/// What the operator, or `quorate up`, talks to the members of a side with.
#[derive(Debug, Default)]
pub enum OperatorIdentity {
    /// There is nothing: in plain text, or with what was made before.
    #[default]
    Nothing,
    /// A certificate is made for it, which one of these signs.
    Signed(Box<Authorities>),
    /// What is kept, because nobody signs.
    Kept(Identity),
}

/// The operator's own certificates of one cluster.
#[derive(Debug, Default)]
pub struct OperatorCredentials(Mutex<Sides<Option<Made>>>);

#[derive(Debug, Clone)]
struct Made {
    from: From,
    /// When it was made: before that, it was by a clock that was ahead and was set back.
    since: Timestamp,
    /// When it is made anew.
    until: Timestamp,
    config: Arc<ClientConfig>,
}

/// What it was made from.
#[derive(Debug, Clone, PartialEq, Eq)]
enum From {
    /// Who signed it, and whom it trusts.
    Signed(AuthorityId, Vec<AuthorityId>),
    /// What was kept then.
    Kept(Identity),
}

impl OperatorCredentials {
    /// What to talk to members with, made anew when it is to be made from something else or gets old. While there is
    /// nothing, what was made before is kept. `names` are those that every member's certificates have, if there are any.
    ///
    /// # Errors
    /// When a certificate can't be made or used.
    pub fn credentials(
        &self,
        own: &Sides<OperatorIdentity>,
        names: &Sides<String>,
        life: Duration,
    ) -> Result<Credentials, IdentityError> {
        let now = Timestamp::now();
        let mut made = self.0.lock();
        renew(&mut made.peer, &own.peer, now, life)?;
        renew(&mut made.client, &own.client, now, life)?;
        let config = |made: &Option<Made>| made.as_ref().map(|made| Arc::clone(&made.config));
        let name = |name: &String| ServerName::try_from(name.clone()).ok();
        Ok(Credentials {
            client: config(&made.client),
            peer: config(&made.peer),
            names: Sides { peer: name(&names.peer), client: name(&names.client) },
            login: None,
        })
    }
}

fn renew(
    made: &mut Option<Made>,
    own: &OperatorIdentity,
    now: Timestamp,
    life: Duration,
) -> Result<(), IdentityError> {
    let known = |from: &From| {
        made.as_ref().is_some_and(|made| made.from == *from && (made.since..made.until).contains(&now))
    };
    let (from, config, until) = match own {
        OperatorIdentity::Nothing => return Ok(()),
        OperatorIdentity::Signed(authorities) => {
            let Some(issuer) = authorities.issuer() else { return Ok(()) };
            let trusted = authorities.certificates().into_iter().map(|one| one.id).collect();
            let from = From::Signed(issuer.id().clone(), trusted);
            if known(&from) {
                return Ok(());
            }
            let request = Request { common_name: OPERATOR.to_owned(), names: Vec::new() };
            let own = issuer.issue(&request, now, life)?;
            let until = renewal(now, Certificate::read(&own.certificate)?.until);
            (from, tls_config(&authorities.bundle(), Some((&own.certificate, &own.key)))?, until)
        }
        OperatorIdentity::Kept(kept) => {
            let from = From::Kept(kept.clone());
            if known(&from) {
                return Ok(());
            }
            // Another one shows as another text.
            (from, kept.config()?, Timestamp::MAX)
        }
    };
    *made = Some(Made { from, since: now, until, config: Arc::new(config) });
    Ok(())
}
