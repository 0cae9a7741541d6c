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
    life: Duration,
) -> Result<(), TlsError> {
    let folder = member.certificate(side);
    let kept = read(&folder, ["tls.crt", "tls.key"], known)?;
    let mut names = BTreeSet::from(NAMES.map(str::to_owned));
    names.extend(extra_names.iter().cloned());
    if let Some(address) = file.ports.address {
        // etcd rejects a peer whose source address is not in its certificate.
        names.extend(addresses::of_this_host().iter().map(ToString::to_string));
        names.extend((!address.is_unspecified()).then(|| address.to_string()));
    }
    let request = Request { common_name: file.name.0.clone(), names: names.into_iter().collect() };
    let Some(issued) = renewed(&kept, &request, known, life)? else { return Ok(()) };
    set::write(&folder, &[("tls.crt", &issued.certificate), ("tls.key", issued.key.reveal())])?;
    tracing::info!(member = %file.name, usage = %side.name(), "issued certificate");
    Ok(())
}

/// Returns the cluster's client certificate for the planner, or `None` if it is missing or unusable.
pub(in crate::process) fn client_leaf(
    folder: &ClusterDir,
    known: &Authorities,
) -> Result<Option<Leaf>, FileError> {
    Ok(pki::in_use(&read(&folder.tls(), ["client.crt", "client.key"], known)?, CLIENT))
}

/// Issues the cluster's client certificate if it is due or the CA bundle next to it has changed.
pub(crate) fn renew_client_leaf(
    folder: &ClusterDir,
    known: &Authorities,
    common_name: &str,
    life: Duration,
) -> Result<(), TlsError> {
    let place = folder.tls();
    let trust = known.bundle();
    let trusts_others = files::read(&place.join("ca.crt"))?.as_deref() != Some(&trust);
    let kept = match read(&place, ["client.crt", "client.key"], known)? {
        StoredCertificate::Leaf(_) if trusts_others => {
            StoredCertificate::Unreadable { why: "the CA bundle has changed".into() }
        }
        kept => kept,
    };
    let request = Request { common_name: common_name.into(), names: Vec::new() };
    let Some(issued) = renewed(&kept, &request, known, life)? else { return Ok(()) };
    let key = issued.key.reveal();
    set::write(&place, &[("ca.crt", &trust), ("client.crt", &issued.certificate), ("client.key", key)])?;
    tracing::info!(path = %place.display(), "issued client certificate");
    Ok(())
}

/// Returns the identities that `up` uses to connect to members. Falls back to the stored client certificate
/// while no client CA can sign.
pub(in crate::process) fn identities(
    folder: &ClusterDir,
    known: Sides<Authorities>,
) -> Result<Sides<OperatorIdentity>, FileError> {
    let own = |authorities: Authorities, kept: Option<Identity>| match (authorities.issuer(), kept) {
        (Some(_), _) => OperatorIdentity::Signed(Box::new(authorities)),
        (None, Some(kept)) => OperatorIdentity::Kept(kept),
        (None, None) => OperatorIdentity::Nothing,
    };
    let stored = stored_client_identity(folder, &known.client)?;
    Ok(Sides { peer: own(known.peer, None), client: own(known.client, stored) })
}

/// Returns the stored client certificate and key, if they are usable.
fn stored_client_identity(folder: &ClusterDir, known: &Authorities) -> Result<Option<Identity>, FileError> {
    let place = folder.tls();
    if !matches!(read(&place, ["client.crt", "client.key"], known)?, StoredCertificate::Leaf(_)) {
        return Ok(None);
    }
    let certificate = files::read(&place.join("client.crt"))?;
    let key = files::read(&place.join("client.key"))?.map(SecretKey::new);
    let authorities = known.bundle();
    Ok(certificate.zip(key).map(|(certificate, key)| Identity { certificate, key, authorities }))
}

fn read(
    folder: &Path,
    [certificate, key]: [&str; 2],
    known: &Authorities,
) -> Result<StoredCertificate, FileError> {
    let certificate = files::read(&folder.join(certificate))?;
    let key = files::read(&folder.join(key))?.map(SecretKey::new);
    Ok(pki::stored_certificate(certificate.as_deref().zip(key.as_ref()), &known.certificates()))
}

/// Returns a new certificate if the stored one is due for renewal and a CA can sign.
fn renewed(
    kept: &StoredCertificate,
    request: &Request,
    known: &Authorities,
    life: Duration,
) -> Result<Option<Issued>, TlsError> {
    let now = Timestamp::now();
    let Some(issuer) = known.issuer() else { return Ok(None) };
    let Some(why) = issuer.renews(kept, request, now) else { return Ok(None) };
    tracing::debug!(subject = %request.common_name, reason = why, "certificate is due for renewal");
    Ok(Some(issuer.issue(request, now, life)?))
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
    let folder = path.parent().unwrap_or(&path);
    set::create_private_dir(folder).map_err(|error| FileError::io("creating", folder, error))?;
    Ok(files::write(&path, &bundle)?)
}

/// Returns the paths of a member's peer and client TLS files, where TLS is enabled.
pub(in crate::process) fn certificate_files(
    member: &MemberDir,
    file: &MemberFile,
) -> Sides<Option<CertificateFiles>> {
    CertificateFiles::of(&file.transport, |side| {
        let own = member.certificate(side);
        [own.join("tls.crt"), own.join("tls.key"), member.trust(side)]
    })
}
