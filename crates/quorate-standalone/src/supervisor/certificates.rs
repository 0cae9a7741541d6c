//! Issues and renews the certificates of the members on this machine, on every reconcile pass.

#![deny(clippy::disallowed_methods)]

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use jiff::Timestamp;
use quorate_etcd::{
    Credentials, Endpoint, OperatorIdentity,
    http::{Http, HttpError},
    tls_config,
};
use quorate_pki::{CaSet, Issued};
use quorate_plan::{
    Side, Sides, TrialError,
    certificates::Certificates,
    transport::{CaId, Listen},
};
use quorate_util::files::{self, FileError};

pub(crate) use super::tls::Names;
use super::{
    Members, SupervisorError,
    cluster_dir::MemberDir,
    network::{MemberAddresses, Network},
    observe::readable_members,
    state::MemberFile,
    tls::{self, TlsError, UserFiles},
};

/// How often the users' directories are checked when nothing has changed.
const USERS_INTERVAL: Duration = Duration::from_secs(60);
/// How long a member has to respond to a connection with a trial certificate.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(3);

impl Members {
    pub(crate) fn set_names(&self, names: Names) {
        *self.names.lock() = names;
    }

    /// Returns a task that updates the users' directories, or `None` if no update is due. The task takes
    /// seconds for a thousand new users.
    pub(crate) fn distribute_credentials(&self, files: &UserFiles) -> Option<impl FnOnce() + use<>> {
        // The observation reports this error.
        let Ok(authorities) = tls::read_authorities(&self.dir, Side::Client) else {
            return None;
        };

        let mut last = self.last_distribution.lock();
        let is_up_to_date = last.as_ref().is_some_and(|(last_files, mark, at)| {
            last_files == files && *mark == authorities.mark() && at.elapsed() < USERS_INTERVAL
        });
        if is_up_to_date {
            return None;
        }
        *last = Some((files.clone(), authorities.mark(), Instant::now()));

        let files = files.clone();
        let dir = self.dir.clone();
        let lifetime = self.policy.certificate_lifetime;
        Some(move || {
            if let Err(error) = files.sync(&dir, &authorities, lifetime) {
                tracing::warn!(%error, "failed to write user credentials");
            }
        })
    }

    fn authorities(&self) -> Result<Sides<CaSet>, FileError> {
        let read = |side| tls::read_authorities(&self.dir, side);
        Ok(Sides { peer: read(Side::Peer)?, client: read(Side::Client)? })
    }

    fn identity(&self, side: Side) -> Result<OperatorIdentity, FileError> {
        let authorities = tls::read_authorities(&self.dir, side)?;
        tls::operator_identity(&self.dir, side, authorities, || self.tls_members(side))
    }

    /// Returns the directories of the members that use TLS on `side`.
    fn tls_members(&self, side: Side) -> Result<Vec<MemberDir>, FileError> {
        let members = readable_members(&self.dir)?.into_iter();
        Ok(members.filter(|(_, file)| uses_tls(file, side)).map(|(dir, _)| dir).collect())
    }

    /// Returns the peer or client CAs, after putting back the certificates of those that are lost and still trusted.
    pub(crate) fn recover_authorities(&self, side: Side) -> Result<CaSet, FileError> {
        let mut bundles = Vec::new();
        for member in self.tls_members(side)? {
            bundles.extend(files::read(&member.trust(side))?);
        }

        let recovered =
            tls::read_authorities(&self.dir, side)?.recovered_from(bundles.iter().map(String::as_str));
        let entries = recovered.into_iter().map(|(name, pem)| (name, Some(pem))).collect();
        tls::change_authorities(&self.dir, side, &entries)?;
        tls::read_authorities(&self.dir, side)
    }

    /// Returns the credentials for connecting to the members.
    pub(crate) fn credentials(&self) -> Result<Credentials, SupervisorError> {
        let identities = Sides { peer: self.identity(Side::Peer)?, client: self.identity(Side::Client)? };
        let credentials = self
            .certificates
            .credentials(&identities, &Sides::default(), self.policy.certificate_lifetime)
            .map_err(TlsError::from)?;
        Ok(credentials.with_password(tls::read_password(&self.dir)?))
    }

    /// Returns the state of the CAs and certificates for the planner.
    pub(crate) fn observe_certificates(&self) -> Result<Sides<Certificates>, SupervisorError> {
        let authorities = self.authorities()?;
        let members = readable_members(&self.dir)?;

        let mut observed = Sides { peer: authorities.peer.observed(), client: authorities.client.observed() };
        for side in Side::ALL {
            let holders = members.iter().filter(|(_, file)| uses_tls(file, side));
            let mut leaves = Vec::from_iter(
                holders.map(|(dir, file)| tls::leaf(dir, &file.name, side, authorities.get(side))),
            );
            if side == Side::Client && !authorities.client.certificates().is_empty() {
                leaves.push(tls::client_leaf(&self.dir, &authorities.client));
            }

            let observed = observed.get_mut(side);
            observed.defect.clone_from(self.renewal_failures.lock().get(side));
            for leaf in leaves {
                match leaf {
                    Ok(leaf) => observed.leaf_certificates.extend(leaf),
                    Err(error) => _ = observed.defect.get_or_insert_with(|| error.to_string()),
                }
            }
        }

        Ok(observed)
    }

    /// Issues the certificates that are due. After a failure, the holder continues with its current certificate, and
    /// the next observation has the cause.
    pub(crate) fn renew_certificates(&self) {
        for side in Side::ALL {
            let failure = self
                .renew_side(side)
                .err()
                .map(|error| format!("cannot issue a {side} certificate: {error}"));

            let previous = std::mem::replace(self.renewal_failures.lock().get_mut(side), failure.clone());
            if failure != previous
                && let Some(error) = failure
            {
                tracing::warn!(%error, "failed to issue certificate");
            }
        }
    }

    /// A failure affects no other holder, and the first error is returned.
    fn renew_side(&self, side: Side) -> Result<(), TlsError> {
        let authorities = tls::read_authorities(&self.dir, side)?;

        let mut result = Ok(());
        for (dir, file) in readable_members(&self.dir)?.iter().filter(|(_, file)| uses_tls(file, side)) {
            result = result.and(self.renew_leaf(dir, file, side, &authorities));
        }

        if side == Side::Client && (authorities.issuer().is_some() || authorities.is_replacing_lost_issuer())
        {
            let admin = self.names.lock().admin;
            result = result.and(tls::renew_client_leaf(
                &self.dir,
                &authorities,
                admin,
                self.policy.certificate_lifetime,
            ));
        }

        result
    }

    fn renew_leaf(
        &self,
        dir: &MemberDir,
        file: &MemberFile,
        side: Side,
        authorities: &CaSet,
    ) -> Result<(), TlsError> {
        if let Some(issued) = tls::next_leaf(
            dir,
            file,
            side,
            authorities,
            &self.names.lock(),
            self.policy.certificate_lifetime,
        )? {
            tls::write_leaf(dir, side, &issued)?;
            tracing::info!(member = %file.name, usage = %side.name(), "issued certificate");
        }
        Ok(())
    }

    /// Writes the TLS files that etcd reads at startup: the member's certificates and the trusted CAs.
    pub(super) fn prepare_certificates(&self, dir: &MemberDir, file: &MemberFile) -> Result<(), TlsError> {
        for side in Side::ALL.into_iter().filter(|side| uses_tls(file, *side)) {
            let authorities = tls::read_authorities(&self.dir, side)?;
            let renewed = self.renew_leaf(dir, file, side, &authorities);
            let bundle = tls::trust_bundle(dir, side, &file.transport.get(side).trust, &authorities)?;
            tls::write_trust(dir, side, &bundle)?;

            // A failed renewal does not keep a member with a certificate from starting.
            if let Err(missing) = tls::stored_leaf(dir, side) {
                renewed?;
                return Err(missing);
            }
        }
        Ok(())
    }

    /// Verifies the certificates that a member would start with, given its `file`. Changes nothing.
    pub(super) fn try_certificates(
        &self,
        dir: &MemberDir,
        file: &MemberFile,
        network: &Network,
    ) -> Result<(), TlsError> {
        for side in Side::ALL.into_iter().filter(|side| uses_tls(file, *side)) {
            let authorities = tls::read_authorities(&self.dir, side)?;
            let trusted = tls::trust_bundle(dir, side, &file.transport.get(side).trust, &authorities)?;
            let renewal = tls::next_leaf(
                dir,
                file,
                side,
                &authorities,
                &self.names.lock(),
                self.policy.certificate_lifetime,
            )?;
            let certificate = match renewal {
                Some(issued) => issued.certificate,
                None => tls::stored_leaf(dir, side)?,
            };

            let usages = tls::usages(side, network.optional_client_certificates);
            tls::verify_leaf(&certificate, side, &trusted, usages)?;
            tls::check_writable(dir, side)?;
        }
        Ok(())
    }

    /// Tries a trusted CA before it issues any certificate that is used. The future certificate of each member on this
    /// machine is verified, and presented to the running member `other`, or else to its own member. The inner result
    /// is that member's response.
    pub(crate) async fn try_authority(
        &self,
        side: Side,
        id: &CaId,
        other: Option<&Endpoint>,
    ) -> Result<Result<(), TrialError>, TlsError> {
        let issuer = tls::read_authority(&self.dir, side, id)?;
        let trusted = tls::read_authorities(&self.dir, side)?.bundle();

        for (dir, file) in readable_members(&self.dir)? {
            if !uses_tls(&file, side) || self.running_since(&file.name, Timestamp::now()).is_none() {
                continue;
            }

            let site = MemberAddresses::for_member(&dir, &file)?;
            let request = tls::leaf_request(&file, side, &issuer, &self.names.lock());
            let issued = issuer.issue(&request, Timestamp::now(), self.policy.certificate_lifetime)?;
            let usages = tls::usages(side, site.network.optional_client_certificates);
            tls::verify_leaf(&issued.certificate, side, issuer.certificate(), usages)?;

            let http = trial_client(&trusted, &issued)?;
            let endpoint = other.cloned().unwrap_or_else(|| site.endpoint(&file.transport));
            let url = match side {
                Side::Peer => endpoint.peer_url,
                Side::Client => endpoint.client_url,
            };

            if let Err(error) = http.get_as(side, &format!("{url}/version"), TRIAL_TIMEOUT).await {
                let cause = format!(
                    "etcd at {url} does not accept a trial certificate of {} from the new {side} CA {id}, so the \
                     members keep their certificates: {error}",
                    file.name
                );
                // In TLS 1.3, a server rejects a client certificate by closing the established connection.
                return Ok(Err(match error {
                    HttpError::Lost(_) => TrialError::Rejected(cause),
                    _ => TrialError::Unknown(cause),
                }));
            }
        }

        Ok(Ok(()))
    }
}

/// Returns a client that presents `issued` on both the peer and the client port.
fn trial_client(trusted: &str, issued: &Issued) -> Result<Http, TlsError> {
    let config = tls_config(trusted, Some((&issued.certificate, &issued.key)))
        .map_err(|error| TlsError::Ca(error.to_string()))?;
    let config = Some(Arc::new(config));
    Ok(Http::with(Credentials { peer: config.clone(), client: config, ..Credentials::default() }))
}

fn uses_tls(file: &MemberFile, side: Side) -> bool {
    file.transport.get(side).listen != Listen::Plain
}
