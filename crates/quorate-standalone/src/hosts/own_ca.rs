//! The user's own CAs from `tls.folder`: for a new cluster, and in place of the CAs of a running cluster.

use std::{collections::BTreeMap, fmt};

use jiff::Timestamp;
use quorate_api::{EtcdClusterSpec, Tls, manifest::hosts::HostSpec};
use quorate_join::Access;
use quorate_pki::{CaSet, Request, may_certify, verify_strictly};
use quorate_plan::{
    Policy, Side, Sides,
    certificates::{CaChange, Certificates, awaited},
    transport::{CaId, Listen},
};
use serde::{Deserialize, Serialize};

use super::{
    changes::Change,
    stored_state::{CaReplacement, Replica, StoredState},
};
use crate::{
    error::{HostsError, Result},
    supervisor::tls::usages,
};

/// The entries of [`CaSet`], with the private key.
type CaFiles = BTreeMap<String, String>;

/// The CAs that are to replace those of a running cluster.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct NewCas(Sides<Option<CaFiles>>);

impl fmt::Debug for NewCas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NewCas").finish_non_exhaustive()
    }
}

impl NewCas {
    /// Returns the CAs in `access` that the cluster neither has nor is changing to. A CA that was replaced never comes
    /// back, because its key may have leaked, and an outdated directory may still hold it. Such a CA is reported
    /// to `note`.
    ///
    /// # Errors
    /// Returns an error if a new CA is invalid, or if the cluster cannot change its CAs now.
    pub(crate) fn from_access(
        access: &Access,
        state: &StoredState,
        now: Timestamp,
        note: &dyn Fn(&str),
    ) -> Result<Self> {
        let mut new = Self::default();
        for side in Side::ALL.into_iter().filter(|side| access.has_ca(*side)) {
            if !access.has_key(side) {
                note(&format!(
                    "the cluster keeps its {side} CA, because tls.folder has no key for a new one"
                ));
                continue;
            }

            let files = access.authorities(side)?;
            let given = CaSet::from_entries(&files).observed();
            if given.issuer.as_ref().is_some_and(|id| state.was_ca_replaced(side, id)) {
                note(&format!("the {side} CA in tls.folder is ignored, because it was replaced earlier"));
            } else if given.authorities != state.lasting_cas(side).authorities {
                check_validity(side, &given, now)?;
                check_replaceable(state)?;
                *new.0.get_mut(side) = Some(files);
            }
        }

        Ok(new)
    }

    /// Returns whether no CA changes.
    pub fn is_empty(&self) -> bool {
        self.0 == Sides::default()
    }

    /// Describes the replacements.
    pub fn changes(&self) -> impl Iterator<Item = Change> {
        Side::ALL.into_iter().filter_map(|side| {
            let authorities = CaSet::from_entries(self.0.get(side).as_ref()?);
            let ca = authorities.issuer()?.facts();
            let text = format!("{side} CA: {} ({:?}) from tls.folder", ca.id, ca.common_name);
            Some(Change { text, risk: Some("replaces the trusted CAs") })
        })
    }
}

/// Checks that the CAs of the cluster, or those that replace them, can issue working certificates for `hosts`.
///
/// # Errors
/// Returns the reason why members or clients would reject such a certificate.
pub fn check_issuers(
    replica: &Replica,
    new: &NewCas,
    hosts: &[HostSpec],
    spec: &EtcdClusterSpec,
) -> Result<()> {
    let state = &replica.state;
    let unlisted = state
        .hosts
        .iter()
        .map(|host| &host.spec)
        .filter(|known| hosts.iter().all(|host| host.name != known.name));
    let addresses = Vec::from_iter(hosts.iter().chain(unlisted).map(HostSpec::host));

    for side in Side::ALL {
        let cas = match new.0.get(side) {
            Some(files) => CaSet::from_entries(files),
            None if is_plaintext_only(state, side) => continue,
            None => replica.authorities(side),
        };

        let mut names = addresses.clone();
        if side == Side::Client {
            names.extend(Tls::extra_names(spec.tls.as_ref()));
        }
        check_issuer(state, side, &cas, names)?;
    }

    Ok(())
}

fn is_plaintext_only(state: &StoredState, side: Side) -> bool {
    !state.members.is_empty()
        && state
            .members
            .iter()
            .all(|member| member.template.transport.get(side).listen == Listen::Plain)
}

/// Checks that the newest of `cas` can issue a working certificate for `names`.
fn check_issuer(state: &StoredState, side: Side, cas: &CaSet, names: Vec<String>) -> Result<()> {
    let Some(ca) = cas.certificates().pop() else {
        return Ok(());
    };
    let refused =
        |reason| HostsError::Refused(format!("the {side} CA {:?} cannot be used: {reason}", ca.common_name));

    if let Some(name) = names.iter().find(|name| !may_certify(&ca, name)) {
        return Err(refused(format!(
            "its name constraints do not permit {name}; use another name or another CA"
        )));
    }

    // Only the agents have the key of a CA that is in use.
    let Some(issuer) = cas.issuer() else {
        return Ok(());
    };

    let request = Request { common_name: state.cluster.name.clone(), names };
    let now = Timestamp::now();
    let trial = issuer.issue(&request, now, Policy::default().certificate_lifetime)?;
    let usages = usages(side, state.has_optional_client_certificates());
    verify_strictly(&trial.certificate, issuer.certificate(), usages, now)
        .map_err(|rejection| refused(rejection.to_string()))?;
    Ok(())
}

fn check_validity(side: Side, cas: &Certificates, now: Timestamp) -> Result<()> {
    let Some(issuer) = cas.authorities.iter().find(|ca| cas.issuer.as_ref() == Some(&ca.id)) else {
        return Ok(());
    };

    let problem = if let Some(start) = awaited(issuer.since, now) {
        format!("is not valid before {start:.0}")
    } else if issuer.until <= now {
        format!("expired at {:.0}", issuer.until)
    } else {
        return Ok(());
    };
    Err(HostsError::Refused(format!("the {side} CA in tls.folder {problem}")))
}

fn check_replaceable(state: &StoredState) -> Result<()> {
    if state.has_manual_members() || state.cluster.record.open_join().is_some() {
        let message = "tls.folder has a new CA, which members that Quorate does not run cannot follow: finish the \
                       adoption or the migration first";
        return Err(HostsError::Refused(message.into()));
    }
    Ok(())
}

impl StoredState {
    /// Returns the trusted CAs. The last one issues certificates, or is about to.
    fn cas(&self, side: Side) -> Certificates {
        CaSet::from_entries(self.authorities.get(side)).observed()
    }

    /// Returns the trusted CAs that are not being replaced.
    fn lasting_cas(&self, side: Side) -> Certificates {
        let mut cas = self.cas(side);
        if let Some(replacement) = self.extras.ca_replacements.get(side) {
            cas.authorities.retain(|ca| !replacement.retiring.contains(&ca.id));
        }
        cas
    }

    /// Returns whether a CA of the user has been replaced, or a rotation is replacing it.
    fn was_ca_replaced(&self, side: Side, id: &CaId) -> bool {
        let is_in_use = self.cas(side).trusted().contains(id)
            || Side::ALL.into_iter().any(|side| self.lasting_cas(side).trusted().contains(id));
        self.extras.own_cas.contains(id) && (self.rotate.is_some() || !is_in_use)
    }

    /// Returns the replacement that is in progress, given the CAs that exist.
    pub(super) fn ca_change(&self, side: Side, cas: &Certificates) -> Option<Box<CaChange>> {
        let CaReplacement { issuer, retiring, since } = self.extras.ca_replacements.get(side).as_ref()?;
        let retiring = retiring & &cas.trusted();
        let is_switched = cas.issuer.as_ref() == Some(issuer);

        let is_superseded = cas.authorities.last()?.id != *issuer;
        let is_complete = is_switched && retiring.is_empty();
        if is_superseded || is_complete {
            return None;
        }

        let replaces_managed_ca = !retiring.is_subset(&self.extras.own_cas);
        let change = CaChange::to(issuer.clone(), retiring, *since, is_switched);
        Some(Box::new(CaChange { replaces_managed_ca, ..change }))
    }
}

impl Replica {
    /// Makes the CAs in `access` the CAs of a cluster that does not exist yet.
    ///
    /// # Errors
    /// Returns an error if a CA is incomplete, invalid or expired.
    pub fn import_cas(&mut self, access: &Access, now: Timestamp) -> Result<()> {
        for side in Side::ALL.into_iter().filter(|side| access.has_ca(*side)) {
            let files = access.authorities(side)?;
            check_validity(side, &CaSet::from_entries(&files).observed(), now)?;
            self.add_own_cas(side, files);
        }
        Ok(())
    }

    /// Begins to replace the CAs. The current CA issues certificates until the members trust the new ones.
    pub(super) fn replace_cas(&mut self, new: &NewCas, now: Timestamp) -> Result<()> {
        check_replaceable(&self.state)?;

        for side in Side::ALL {
            let Some(files) = new.0.get(side) else {
                continue;
            };

            let before = self.authorities(side).observed();
            let given = CaSet::from_entries(files).observed();
            let retiring = &before.trusted() - &given.trusted();
            let issuer = given
                .issuer
                .ok_or_else(|| HostsError::Refused(format!("the new {side} CA has no key")))?;

            self.add_own_cas(side, files.clone());
            self.change_authorities(side, CaSet::appointing(before.issuer.as_ref().unwrap_or(&issuer)));
            *self.state.extras.ca_replacements.get_mut(side) =
                Some(CaReplacement { issuer, retiring, since: now });
        }

        // An earlier request for a rotation would replace the user's CA with a managed one.
        self.state.rotate = None;
        self.state.cluster.generation += 1;
        Ok(())
    }

    fn add_own_cas(&mut self, side: Side, files: CaFiles) {
        let ids = CaSet::from_entries(&files).observed().trusted();
        self.state.extras.own_cas.extend(ids);
        self.change_authorities(side, files.into_iter().map(|(name, text)| (name, Some(text))).collect());
    }
}
