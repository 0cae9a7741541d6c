//! The certificates of a cluster on this machine, kept at every look.

use std::time::{Duration, Instant};

use quorate_api::{EtcdClusterSpec, Tls};
use quorate_etcd::Credentials;
use quorate_pki::Authorities;
use quorate_plan::{Side, Sides, certificates::Certificates, transport::Listen};
use quorate_util::files::FileError;

use super::{
    Members, ProcessError,
    folder::MemberFolder,
    observe::readable_members,
    state::MemberFile,
    tls::{self, TlsError, UserFiles},
};

/// How often the folders of users are read while nothing changes.
const USERS_INTERVAL: Duration = Duration::from_secs(60);

impl Members {
    /// Lets the members' certificates have the extra names of a spec from now on.
    pub(crate) fn name_as(&self, spec: &EtcdClusterSpec) {
        *self.extra_names.lock() = Tls::extra_names(spec.tls.as_ref());
    }

    /// The work of keeping the folders of users, if it is due. For a thousand new ones it takes seconds.
    pub(crate) fn hand_out(&self, files: &UserFiles) -> Option<impl FnOnce() + use<>> {
        let known = tls::read_authorities(&self.folder, Side::Client).ok()?;
        let mut last = self.handed_out.lock();
        if last.as_ref().is_some_and(|(same, mark, at)| {
            same == files && *mark == known.mark() && at.elapsed() < USERS_INTERVAL
        }) {
            return None;
        }
        *last = Some((files.clone(), known.mark(), Instant::now()));
        let (files, folder, life) = (files.clone(), self.folder.clone(), self.policy.leaf_life);
        Some(move || {
            if let Err(error) = files.keep(&folder, &known, life) {
                tracing::warn!(%error, "the files of a user are due and can't be made");
            }
        })
    }

    fn authorities(&self) -> Result<Sides<Authorities>, FileError> {
        let read = |side| tls::read_authorities(&self.folder, side);
        Ok(Sides { peer: read(Side::Peer)?, client: read(Side::Client)? })
    }

    /// How the members are talked to.
    pub(super) fn credentials(&self) -> Result<Credentials, ProcessError> {
        let own = tls::identities(&self.folder, self.authorities()?)?;
        let made = self.certificates.credentials(&own, &Sides::default(), self.policy.leaf_life);
        Ok(made.map_err(TlsError::from)?.with_password(tls::read_password(&self.folder)?))
    }

    /// What the plan is told of them.
    pub(crate) fn observe_certificates(&self) -> Result<Sides<Certificates>, ProcessError> {
        let known = self.authorities()?;
        let members = readable_members(&self.folder)?;
        let mut observed = Sides { peer: known.peer.observed(), client: known.client.observed() };
        for side in Side::ALL {
            let leaves = &mut observed.get_mut(side).leaves;
            for (folder, file) in members.iter().filter(|(_, file)| under_tls(file, side)) {
                leaves.extend(tls::leaf(folder, &file.name, side, known.get(side))?);
            }
        }
        if !known.client.certificates().is_empty() {
            observed.client.leaves.extend(tls::client_leaf(&self.folder, &known.client)?);
        }
        Ok(observed)
    }

    /// Makes what is due. A member whose certificate can't be made goes on with the one it has, so that is no reason not
    /// to look at anything else.
    pub(crate) fn keep_certificates(&self) {
        if let Err(error) = self.try_keep_certificates() {
            tracing::warn!(%error, "a certificate is due and can't be made");
        }
    }

    fn try_keep_certificates(&self) -> Result<(), TlsError> {
        let known = self.authorities()?;
        for (folder, file) in readable_members(&self.folder)? {
            self.keep_leaves(&folder, &file, &known)?;
        }
        if known.client.issuer().is_some() {
            tls::keep_client_leaf(&self.folder, &known.client, self.policy.leaf_life)?;
        }
        Ok(())
    }

    fn keep_leaves(
        &self,
        folder: &MemberFolder,
        file: &MemberFile,
        known: &Sides<Authorities>,
    ) -> Result<(), TlsError> {
        for side in Side::ALL.into_iter().filter(|side| under_tls(file, *side)) {
            tls::keep_leaf(
                folder,
                file,
                side,
                known.get(side),
                &self.extra_names.lock(),
                self.policy.leaf_life,
            )?;
        }
        Ok(())
    }

    /// Everything that a member's process reads when it starts: whom it trusts, and who it is.
    pub(super) fn prepare_certificates(
        &self,
        folder: &MemberFolder,
        file: &MemberFile,
    ) -> Result<(), TlsError> {
        let known = self.authorities()?;
        self.keep_leaves(folder, file, &known)?;
        for side in Side::ALL.into_iter().filter(|side| under_tls(file, *side)) {
            tls::write_trust(folder, side, &file.transport.get(side).trust, known.get(side))?;
            if tls::leaf(folder, &file.name, side, known.get(side))?.is_none() {
                return Err(TlsError::Authority(format!(
                    "its {side} certificate in {} is missing or can't be used, and nobody can sign another one",
                    folder.certificate(side).display()
                )));
            }
        }
        Ok(())
    }
}

fn under_tls(file: &MemberFile, side: Side) -> bool {
    file.transport.get(side).listen != Listen::Plain
}
