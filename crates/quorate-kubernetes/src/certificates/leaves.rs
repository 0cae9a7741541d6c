//! Computes the contents of member and client certificate Secrets.
//!
//! This module does no I/O apart from logging. It uses randomness, and the caller passes in the time.

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;
use quorate_api::EtcdMember;
use quorate_pki::{self as pki, CaSet, Entries, Issued, Request, SecretKey};
use quorate_plan::{
    Side, Sides,
    auth::CLIENT,
    certificates::{Leaf, LeafFacts, StoredCertificate},
    transport::{CaId, Listen},
};

use super::{
    entries::{CLIENT_ENTRIES, EntryNames},
    source::CertificateSource,
};
use crate::{error::LeafError, render::SecretData};

/// Returns the sides (peer, client) on which a member listens with TLS.
pub(super) fn sides(member: &EtcdMember) -> impl Iterator<Item = Side> {
    Side::ALL
        .into_iter()
        .filter(|side| member.spec.transport.get(*side).listen != Listen::Plain)
}

/// Returns the entries to write to a member's Secret. The result is empty if the Secret is up to date.
///
/// The CA bundle depends only on the EtcdMember, so a container that restarts during a CA rotation finds
/// the same bundle as before. The certificates of the sides in `kept` are not replaced.
pub(super) fn member_entries(
    member: &EtcdMember,
    data: &SecretData,
    sources: &Sides<CertificateSource>,
    names: impl Fn(Side) -> Vec<String>,
    kept: &[Side],
    now: Timestamp,
    lifetime: Duration,
) -> Result<Entries, LeafError> {
    let mut entries = Entries::new();
    let holder = member.metadata.name.clone().unwrap_or_default();
    for side in sides(member) {
        let source = sources.get(side);
        let files = EntryNames::for_member(side);
        let trust = &member.spec.transport.get(side).trust;

        let bundle = bundle(side, trust, &source.authorities, data.get(files.authorities))?;
        if data.get(files.authorities) != Some(&bundle) {
            entries.insert(files.authorities.to_owned(), Some(bundle));
        }
        if kept.contains(&side) {
            continue;
        }

        entries.extend(match &source.members {
            Some(leaf) => copy_external(side, files, data, source, leaf)?,
            None => {
                let request = Request { common_name: holder.clone(), names: names(side) };
                issue_if_due(side, files, data, source, &request, now, lifetime)?
            }
        });
    }

    Ok(entries)
}

/// Returns the entries to write to the client Secret. The result is empty if the Secret is up to date.
pub(super) fn client_entries(
    data: &SecretData,
    source: &CertificateSource,
    now: Timestamp,
    lifetime: Duration,
) -> Result<Entries, LeafError> {
    let mut entries = match &source.clients {
        Some(leaf) => copy_external(Side::Client, CLIENT_ENTRIES, data, source, leaf)?,
        None => {
            let request = Request { common_name: CLIENT.to_owned(), names: Vec::new() };
            issue_if_due(Side::Client, CLIENT_ENTRIES, data, source, &request, now, lifetime)?
        }
    };

    let bundle = client_bundle(data, source)?;
    if data.get(CLIENT_ENTRIES.authorities) != Some(&bundle) {
        entries.insert(CLIENT_ENTRIES.authorities.to_owned(), Some(bundle));
    }

    Ok(entries)
}

fn client_bundle(data: &SecretData, source: &CertificateSource) -> Result<String, LeafError> {
    if !source.is_external {
        return Ok(source.authorities.bundle());
    }

    // The external Secret may have dropped a CA that signed certificates which members still present.
    let stored_bundle = data.get(CLIENT_ENTRIES.authorities);
    let stored_cas = stored_bundle.and_then(|pem| pki::bundle(pem).ok()).unwrap_or_default();
    let still_trusted = stored_cas
        .into_iter()
        .map(|ca| ca.id)
        .filter(|id| source.trust.by_any.contains(id));

    let external = source.authorities.certificates().into_iter().map(|ca| ca.id);
    let ids: BTreeSet<_> = external.chain(still_trusted).collect();
    bundle(Side::Client, &ids, &source.authorities, stored_bundle)
}

/// Returns whether the source is ready to replace `stored`, the certificate in a member's Secret.
pub(super) fn is_due(
    side: Side,
    data: &SecretData,
    stored: &StoredCertificate,
    source: &CertificateSource,
    request: &Request,
    now: Timestamp,
) -> bool {
    if source.needs_external_copy(data, side) {
        return true;
    }
    let Some(issuer) = source.authorities.issuer() else {
        return false;
    };

    source.trust.all_accept(issuer.id()) && issuer.renews(stored, request, now).is_some()
}

/// Returns the contents of a Secret after `entries` are written.
pub(super) fn merged(data: &SecretData, entries: &Entries) -> SecretData {
    let written = entries.clone().into_iter().filter_map(|(name, text)| Some((name, text?)));
    data.clone().into_iter().chain(written).collect()
}

/// Returns what a member's certificate must be valid for. A server certificate without `clientAuth` is only a warning.
pub(super) fn usages(side: Side) -> &'static [pki::Usage] {
    match side {
        Side::Peer => &pki::Usage::BOTH,
        Side::Client => &[pki::Usage::Server],
    }
}

/// Issues a certificate and key if the current certificate is missing, unusable or due for renewal.
fn issue_if_due(
    side: Side,
    files: EntryNames,
    data: &SecretData,
    source: &CertificateSource,
    request: &Request,
    now: Timestamp,
    lifetime: Duration,
) -> Result<Entries, LeafError> {
    let stored = stored_certificate(data, files, &source.authorities);
    let Some(issuer) = source.authorities.issuer() else {
        return match stored {
            StoredCertificate::Leaf(_) => Ok(Entries::new()),
            _ => Err(LeafError::NobodySigns(side)),
        };
    };

    let Some(reason) = issuer.renews(&stored, request, now) else {
        return Ok(Entries::new());
    };
    if !source.trust.all_accept(issuer.id()) {
        return keep_until_trusted(&stored, side, issuer.id());
    }

    let issued = issuer.issue(request, now, lifetime)?;
    tracing::info!(holder = request.common_name, usage = side.name(), reason, "issued certificate");
    Ok(certificate_entries(files, &issued))
}

/// Returns the entries that copy an external certificate, unless the Secret already holds it.
fn copy_external(
    side: Side,
    files: EntryNames,
    data: &SecretData,
    source: &CertificateSource,
    (facts, issued): &(LeafFacts, Issued),
) -> Result<Entries, LeafError> {
    let key = issued.key.reveal();
    let has_certificate = data.get(files.certificate) == Some(&issued.certificate);
    if has_certificate && data.get(files.key).is_some_and(|current| current == key) {
        return Ok(Entries::new());
    }
    if !source.trust.all_accept(&facts.issuer) {
        let stored = stored_certificate(data, files, &source.authorities);
        return keep_until_trusted(&stored, side, &facts.issuer);
    }

    tracing::info!(usage = side.name(), expires = %facts.not_after, "copying external certificate");
    Ok(certificate_entries(files, issued))
}

/// Keeps the current certificate until every member trusts `issuer`. Fails if there is no usable one.
fn keep_until_trusted(stored: &StoredCertificate, side: Side, issuer: &CaId) -> Result<Entries, LeafError> {
    match stored {
        StoredCertificate::Leaf(_) => Ok(Entries::new()),
        _ => Err(LeafError::NotTrusted { side, id: issuer.clone() }),
    }
}

fn certificate_entries(files: EntryNames, issued: &Issued) -> Entries {
    Entries::from([
        (files.certificate.to_owned(), Some(issued.certificate.clone())),
        (files.key.to_owned(), Some(issued.key.reveal().to_owned())),
    ])
}

pub(super) fn stored_certificate(
    data: &SecretData,
    files: EntryNames,
    authorities: &CaSet,
) -> StoredCertificate {
    let key = data.get(files.key).map(|text| SecretKey::new(text.as_str()));
    // The certificate may be signed by a CA that is being retired.
    let former = data
        .get(files.authorities)
        .and_then(|pem| pki::bundle(pem).ok())
        .unwrap_or_default();
    let known: Vec<_> = authorities.candidates().into_iter().chain(former).collect();

    pki::stored_certificate(data.get(files.certificate).map(String::as_str).zip(key.as_ref()), &known)
}

/// Builds the PEM bundle of the CAs in `trust`. Each CA is taken from `authorities` or, failing that, from
/// the bundle that the Secret already holds.
fn bundle<'a>(
    side: Side,
    trust: impl IntoIterator<Item = &'a CaId>,
    authorities: &CaSet,
    data: Option<&String>,
) -> Result<String, LeafError> {
    let blocks = data.map(|text| pki::blocks(text)).unwrap_or_default();

    let mut bundle = String::new();
    for id in trust {
        let pem = authorities.certificate(id).or_else(|| find_certificate(&blocks, id));
        bundle.push_str(pem.ok_or_else(|| LeafError::Unknown { side, id: id.clone() })?);
    }
    Ok(bundle)
}

fn find_certificate<'a>(blocks: &'a [String], id: &CaId) -> Option<&'a str> {
    blocks
        .iter()
        .map(String::as_str)
        .find(|pem| pki::Certificate::read(pem).is_ok_and(|certificate| certificate.id == *id))
}

/// Returns a member's peer or client certificate as the planner sees it.
pub(super) fn observe_member_leaf(
    holder: &str,
    data: &SecretData,
    side: Side,
    authorities: &CaSet,
) -> Option<Leaf> {
    pki::in_use(&stored_certificate(data, EntryNames::for_member(side), authorities), holder)
}

/// Returns the certificate in the client Secret as the planner sees it.
pub(super) fn observe_client_leaf(data: &SecretData, authorities: &CaSet) -> Option<Leaf> {
    pki::in_use(&stored_certificate(data, CLIENT_ENTRIES, authorities), CLIENT)
}

#[cfg(test)]
mod tests;
