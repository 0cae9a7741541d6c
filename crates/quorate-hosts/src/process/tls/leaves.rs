//! The certificates that the cluster's CAs issue for members, for clients and for `up` itself.

use std::{collections::BTreeSet, path::Path, time::Duration};

use jiff::Timestamp;
use quorate_etcd::{Identity, OperatorIdentity};
use quorate_member::CertificateFiles;
use quorate_pki::{self as pki, Authorities, Issued, Request, SecretKey};
use quorate_plan::{
    MemberName, Side, Sides,
    auth::CLIENT,
    certificates::{Leaf, StoredCertificate},
    transport::AuthorityId,
};
use quorate_util::files::{self, FileError};

use super::{TlsError, set};
use crate::process::{
    addresses,
    cluster_dir::{ClusterDir, MemberDir},
    state::MemberFile,
};

/// The names at which members are reached in local mode.
const NAMES: [&str; 3] = ["127.0.0.1", "::1", "localhost"];

/// Returns a member's peer or client certificate for the planner, or `None` if it is missing or unusable.
pub(in crate::process) fn leaf(
    member: &MemberDir,
    name: &MemberName,
    side: Side,
    known: &Authorities,
) -> Result<Option<Leaf>, FileError> {
    Ok(pki::in_use(&read(&member.certificate(side), ["tls.crt", "tls.key"], known)?, &name.0))
}

/// Issues a member's peer or client certificate if it is due and a CA can sign it.
pub(in crate::process) fn renew_leaf(
    member: &MemberDir,
    file: &MemberFile,
    side: Side,
    known: &Authorities,
    extra_names: &[String],
    lifetime: Duration,
) -> Result<(), TlsError> {
    let dir = member.certificate(side);
    let stored = read(&dir, ["tls.crt", "tls.key"], known)?;
    let mut names = BTreeSet::from(NAMES.map(str::to_owned));
    names.extend(extra_names.iter().cloned());
    if let Some(address) = file.ports.address {
        // etcd rejects a peer whose source address is not in its certificate.
        names.extend(addresses::of_this_host().iter().map(ToString::to_string));
        names.extend((!address.is_unspecified()).then(|| address.to_string()));
    }
    let request = Request { common_name: file.name.0.clone(), names: names.into_iter().collect() };
    let Some(issued) = renewed(&stored, &request, known, lifetime)? else { return Ok(()) };
    set::write(&dir, &[("tls.crt", &issued.certificate), ("tls.key", issued.key.reveal())])?;
    tracing::info!(member = %file.name, usage = %side.name(), "issued certificate");
    Ok(())
}

/// Returns the cluster's client certificate for the planner, or `None` if it is missing or unusable.
pub(in crate::process) fn client_leaf(
    dir: &ClusterDir,
    known: &Authorities,
) -> Result<Option<Leaf>, FileError> {
    Ok(pki::in_use(&read(&dir.tls(), ["client.crt", "client.key"], known)?, CLIENT))
}

/// Issues the cluster's client certificate if it is due or the CA bundle next to it has changed.
pub(crate) fn renew_client_leaf(
    dir: &ClusterDir,
    known: &Authorities,
    common_name: &str,
    lifetime: Duration,
) -> Result<(), TlsError> {
    let path = dir.tls();
    let trust = known.bundle();
    let trusts_others = files::read(&path.join("ca.crt"))?.as_deref() != Some(&trust);
    let stored = match read(&path, ["client.crt", "client.key"], known)? {
        StoredCertificate::Leaf(_) if trusts_others => {
            StoredCertificate::Unreadable { why: "the CA bundle has changed".into() }
        }
        stored => stored,
    };
    let request = Request { common_name: common_name.into(), names: Vec::new() };
    let Some(issued) = renewed(&stored, &request, known, lifetime)? else { return Ok(()) };
    let key = issued.key.reveal();
    set::write(&path, &[("ca.crt", &trust), ("client.crt", &issued.certificate), ("client.key", key)])?;
    tracing::info!(path = %path.display(), "issued client certificate");
    Ok(())
}

/// Returns the identities that `up` uses to connect to members. Falls back to the stored client certificate
/// while no client CA can sign.
pub(in crate::process) fn identities(
    dir: &ClusterDir,
    known: Sides<Authorities>,
) -> Result<Sides<OperatorIdentity>, FileError> {
    let identities = |authorities: Authorities, stored: Option<Identity>| match (authorities.issuer(), stored)
    {
        (Some(_), _) => OperatorIdentity::Signed(Box::new(authorities)),
        (None, Some(stored)) => OperatorIdentity::Kept(stored),
        (None, None) => OperatorIdentity::Nothing,
    };
    let stored = stored_client_identity(dir, &known.client)?;
    Ok(Sides { peer: identities(known.peer, None), client: identities(known.client, stored) })
}

/// Returns the stored client certificate and key, if they are usable.
fn stored_client_identity(dir: &ClusterDir, known: &Authorities) -> Result<Option<Identity>, FileError> {
    let path = dir.tls();
    if !matches!(read(&path, ["client.crt", "client.key"], known)?, StoredCertificate::Leaf(_)) {
        return Ok(None);
    }
    let certificate = files::read(&path.join("client.crt"))?;
    let key = files::read(&path.join("client.key"))?.map(SecretKey::new);
    let authorities = known.bundle();
    Ok(certificate.zip(key).map(|(certificate, key)| Identity { certificate, key, authorities }))
}

fn read(
    dir: &Path,
    [certificate, key]: [&str; 2],
    known: &Authorities,
) -> Result<StoredCertificate, FileError> {
    let certificate = files::read(&dir.join(certificate))?;
    let key = files::read(&dir.join(key))?.map(SecretKey::new);
    Ok(pki::stored_certificate(certificate.as_deref().zip(key.as_ref()), &known.candidates()))
}

/// Returns a new certificate if the stored one is due for renewal and a CA can sign.
fn renewed(
    stored: &StoredCertificate,
    request: &Request,
    known: &Authorities,
    lifetime: Duration,
) -> Result<Option<Issued>, TlsError> {
    let now = Timestamp::now();
    let Some(issuer) = known.issuer() else { return Ok(None) };
    let Some(reason) = issuer.renews(stored, request, now) else { return Ok(None) };
    tracing::debug!(subject = %request.common_name, reason, "certificate is due for renewal");
    Ok(Some(issuer.issue(request, now, lifetime)?))
}

/// Writes the CA bundle that a member's process loads at startup.
///
/// # Errors
/// Returns an error if the certificate of a trusted CA is missing.
pub(in crate::process) fn write_trust(
    member: &MemberDir,
    side: Side,
    trust: &BTreeSet<AuthorityId>,
    known: &Authorities,
) -> Result<(), TlsError> {
    let bundle = trust.iter().map(|id| known.certificate(id)).collect::<Option<String>>();
    let bundle = bundle.filter(|bundle| !bundle.is_empty());
    let bundle = bundle.ok_or_else(|| {
        let ids: Vec<_> = trust.iter().map(|id| id.0.as_str()).collect();
        TlsError::Authority(format!(
            "the certificate of a trusted {side} CA is missing (trusted CAs: {}); restore it from a copy",
            ids.join(", ")
        ))
    })?;
    let path = member.trust(side);
    let dir = path.parent().unwrap_or(&path);
    set::create_private_dir(dir).map_err(|error| FileError::io("creating", dir, error))?;
    Ok(files::write(&path, &bundle)?)
}

/// Returns the paths of a member's peer and client TLS files, where TLS is enabled.
pub(in crate::process) fn certificate_files(
    member: &MemberDir,
    file: &MemberFile,
) -> Sides<Option<CertificateFiles>> {
    CertificateFiles::of(&file.transport, |side| {
        let identity_of = member.certificate(side);
        [identity_of.join("tls.crt"), identity_of.join("tls.key"), member.trust(side)]
    })
}
