//! Issues and renews the certificates of the members on this machine, on every reconcile pass.

use std::time::{Duration, Instant};

use quorate_api::{EtcdClusterSpec, Tls};
use quorate_etcd::Credentials;
use quorate_pki::Authorities;
use quorate_plan::{Side, Sides, auth::CLIENT, certificates::Certificates, transport::Listen};
use quorate_util::files::FileError;

use super::{
    Members, ProcessError,
    cluster_dir::MemberDir,
    observe::readable_members,
    state::MemberFile,
    tls::{self, TlsError, UserFiles},
};

/// How often the users' directories are checked when nothing has changed.
const USERS_INTERVAL: Duration = Duration::from_secs(60);

/// The names in the certificates that are issued on this machine.
#[derive(Debug)]
pub(crate) struct Names {
    /// The names of a member besides those of the loopback interface and its own addresses.
    pub extra: Sides<Vec<String>>,
    /// The common name of the cluster's client certificate.
    pub admin: &'static str,
}

impl Default for Names {
    fn default() -> Self {
        Self { extra: Sides::default(), admin: CLIENT }
    }
}

impl Names {
    /// Returns the names that the spec asks for.
    pub fn of(spec: &EtcdClusterSpec) -> Self {
        Self {
            extra: Sides { peer: Vec::new(), client: Tls::extra_names(spec.tls.as_ref()) },
            ..Self::default()
        }
    }
}

impl Members {
    pub(crate) fn set_names(&self, names: Names) {
        *self.names.lock() = names;
    }

    /// Returns a task that updates the users' directories, or `None` if no update is due. The task takes
    /// seconds for a thousand new users.
    pub(crate) fn distribute_credentials(&self, files: &UserFiles) -> Option<impl FnOnce() + use<>> {
        let known = tls::read_authorities(&self.dir, Side::Client).ok()?;
        let mut last = self.last_distribution.lock();
        if last.as_ref().is_some_and(|(same, mark, at)| {
            same == files && *mark == known.mark() && at.elapsed() < USERS_INTERVAL
        }) {
            return None;
        }
        *last = Some((files.clone(), known.mark(), Instant::now()));
        let (files, dir, lifetime) = (files.clone(), self.dir.clone(), self.policy.leaf_life);
        Some(move || {
            if let Err(error) = files.keep(&dir, &known, lifetime) {
                tracing::warn!(%error, "failed to write user credentials");
            }
        })
    }

    fn authorities(&self) -> Result<Sides<Authorities>, FileError> {
        let read = |side| tls::read_authorities(&self.dir, side);
        Ok(Sides { peer: read(Side::Peer)?, client: read(Side::Client)? })
    }

    /// Returns the credentials for connecting to the members.
    pub(super) fn credentials(&self) -> Result<Credentials, ProcessError> {
        let identities = tls::identities(&self.dir, self.authorities()?)?;
        let credentials =
            self.certificates.credentials(&identities, &Sides::default(), self.policy.leaf_life);
        Ok(credentials.map_err(TlsError::from)?.with_password(tls::read_password(&self.dir)?))
    }

    /// Returns the state of the CAs and certificates for the planner.
    pub(crate) fn observe_certificates(&self) -> Result<Sides<Certificates>, ProcessError> {
        let known = self.authorities()?;
        let members = readable_members(&self.dir)?;
        let mut observed = Sides { peer: known.peer.observed(), client: known.client.observed() };
        for side in Side::ALL {
            let leaves = &mut observed.get_mut(side).leaves;
            for (dir, file) in members.iter().filter(|(_, file)| under_tls(file, side)) {
                leaves.extend(tls::leaf(dir, &file.name, side, known.get(side))?);
            }
        }
        if !known.client.certificates().is_empty() {
            observed.client.leaves.extend(tls::client_leaf(&self.dir, &known.client)?);
        }
        Ok(observed)
    }

    /// Issues the certificates that are due. A failure is only logged: the member continues with its current
    /// certificate, and the rest of the pass must still run.
    pub(crate) fn renew_certificates(&self) {
        if let Err(error) = self.try_renew_certificates() {
            tracing::warn!(%error, "failed to issue certificate");
        }
    }

    fn try_renew_certificates(&self) -> Result<(), TlsError> {
        let known = self.authorities()?;
        for (dir, file) in readable_members(&self.dir)? {
            self.renew_leaves(&dir, &file, &known)?;
        }
        if known.client.issuer().is_some() {
            tls::renew_client_leaf(&self.dir, &known.client, self.names.lock().admin, self.policy.leaf_life)?;
        }
        Ok(())
    }

    fn renew_leaves(
        &self,
        member_dir: &MemberDir,
        file: &MemberFile,
        known: &Sides<Authorities>,
    ) -> Result<(), TlsError> {
        for side in Side::ALL.into_iter().filter(|side| under_tls(file, *side)) {
            tls::renew_leaf(
                member_dir,
                file,
                side,
                known.get(side),
                self.names.lock().extra.get(side),
                self.policy.leaf_life,
            )?;
        }
        Ok(())
    }

    /// Writes the TLS files that etcd reads at startup: the member's certificates and the trusted CAs.
    pub(super) fn prepare_certificates(
        &self,
        member_dir: &MemberDir,
        file: &MemberFile,
    ) -> Result<(), TlsError> {
        let known = self.authorities()?;
        self.renew_leaves(member_dir, file, &known)?;
        for side in Side::ALL.into_iter().filter(|side| under_tls(file, *side)) {
            tls::write_trust(member_dir, side, &file.transport.get(side).trust, known.get(side))?;
            if tls::leaf(member_dir, &file.name, side, known.get(side))?.is_none() {
                return Err(TlsError::Authority(format!(
                    "the member's {side} certificate in {} is missing or unusable, and no CA is available to \
                     issue a new one",
                    member_dir.certificate(side).display()
                )));
            }
        }
        Ok(())
    }
}

fn under_tls(file: &MemberFile, side: Side) -> bool {
    file.transport.get(side).listen != Listen::Plain
}
