//! The certificates that the cluster's CAs issue for members, for clients and for `up` itself.

use std::{collections::BTreeSet, path::Path, time::Duration};

use jiff::Timestamp;
use quorate_api::{EtcdClusterSpec, Tls};
use quorate_etcd::{Identity, OperatorIdentity};
use quorate_member::CertificateFiles;
use quorate_pki::{self as pki, Ca, CaSet, Issued, Request, SecretKey, Usage};
use quorate_plan::{
    MemberName, Side, Sides,
    auth::CLIENT,
    certificates::{Leaf, StoredCertificate},
    transport::CaId,
};
use quorate_util::files::{self, FileError};
use rustix::{
    fs::{Access, access},
    io::Errno,
};

use super::{TlsError, set};
use crate::supervisor::{
    addresses,
    cluster_dir::{ClusterDir, MemberDir},
    state::MemberFile,
};

/// The names at which members are reached in local mode.
const LOOPBACK_NAMES: [&str; 3] = ["127.0.0.1", "::1", "localhost"];

/// The certificate and the key for clients, in `tls/`.
const CLIENT_FILES: [&str; 2] = ["client.crt", "client.key"];

/// The names in the certificates that are issued on this machine.
#[derive(Debug)]
pub(crate) struct Names {
    /// The IP address or DNS name in a member's URLs.
    pub address: String,
    /// The other names by which clients may know a member.
    pub for_clients: Vec<String>,
    /// The common name of the cluster's client certificate.
    pub admin: &'static str,
}

impl Default for Names {
    fn default() -> Self {
        Self { address: "127.0.0.1".into(), for_clients: Vec::new(), admin: CLIENT }
    }
}

impl Names {
    /// Returns the names that the spec asks for.
    pub(crate) fn from_spec(spec: &EtcdClusterSpec) -> Self {
        Self { for_clients: Tls::extra_names(spec.tls.as_ref()), ..Self::default() }
    }
}

/// Returns a member's peer or client certificate for the planner, or `None` if it is missing or unusable.
pub(in crate::supervisor) fn leaf(
    member: &MemberDir,
    name: &MemberName,
    side: Side,
    authorities: &CaSet,
) -> Result<Option<Leaf>, FileError> {
    Ok(pki::in_use(&read(&member.certificate(side), ["tls.crt", "tls.key"], authorities)?, &name.0))
}

/// Returns the subject of a member's certificate from `issuer`. Of the names that the CA may not certify, it has only
/// the member's address, without which the certificate is useless anyway.
pub(in crate::supervisor) fn leaf_request(
    file: &MemberFile,
    side: Side,
    issuer: &Ca,
    names: &Names,
) -> Request {
    let mut alt_names = BTreeSet::from(LOOPBACK_NAMES.map(str::to_owned));
    if side == Side::Client {
        alt_names.extend(names.for_clients.iter().cloned());
    }
    if let Some(address) = file.ports.address {
        // etcd rejects a peer whose source address is not in its certificate.
        alt_names.extend(addresses::on_this_host().iter().map(ToString::to_string));
        if !address.is_unspecified() {
            alt_names.insert(address.to_string());
        }
    }

    alt_names.retain(|name| pki::may_certify(issuer.facts(), name));
    alt_names.insert(names.address.clone());
    Request { common_name: file.name.0.clone(), names: alt_names.into_iter().collect() }
}

/// Returns a new peer or client certificate for a member, if one is due and a CA can sign it. Writes nothing.
///
/// # Errors
/// Returns an error if the new certificate fails a verification that the current one passes.
pub(in crate::supervisor) fn next_leaf(
    member: &MemberDir,
    file: &MemberFile,
    side: Side,
    authorities: &CaSet,
    names: &Names,
    lifetime: Duration,
) -> Result<Option<Issued>, TlsError> {
    let Some(issuer) = authorities.issuer() else {
        return Ok(None);
    };

    let dir = member.certificate(side);
    // etcd cannot read such a certificate either, so nothing is lost by replacing it.
    let stored = read(&dir, ["tls.crt", "tls.key"], authorities)
        .unwrap_or_else(|error| StoredCertificate::Unreadable { reason: error.to_string() });
    let issued = issue_if_due(&stored, &leaf_request(file, side, issuer, names), authorities, lifetime)?;

    if let (Some(issued), StoredCertificate::Leaf(_)) = (&issued, stored) {
        let current = stored_leaf(member, side)?;
        let trusted = authorities.bundle();
        for usage in Usage::BOTH {
            if verify_leaf(&current, side, &trusted, &[usage]).is_ok() {
                verify_leaf(&issued.certificate, side, &trusted, &[usage])?;
            }
        }
    }

    Ok(issued)
}

/// Replaces a member's peer or client certificate. etcd uses it from the next connection on.
pub(in crate::supervisor) fn write_leaf(
    member: &MemberDir,
    side: Side,
    issued: &Issued,
) -> Result<(), FileError> {
    set::write(
        &member.certificate(side),
        &[("tls.crt", &issued.certificate), ("tls.key", issued.key.reveal())],
    )
}

/// Returns a member's peer or client certificate in PEM.
///
/// # Errors
/// Returns an error if the certificate or its key is missing or unusable.
pub(in crate::supervisor) fn stored_leaf(member: &MemberDir, side: Side) -> Result<String, TlsError> {
    let dir = member.certificate(side);
    let stored = read(&dir, ["tls.crt", "tls.key"], &CaSet::default())?;
    let pem = files::read(&dir.join("tls.crt"))?;

    match (stored, pem) {
        (StoredCertificate::Leaf(_), Some(certificate)) => Ok(certificate),
        _ => Err(TlsError::Ca(format!(
            "the member's {side} certificate in {} is missing or unusable, and no CA is available to \
             issue a new one",
            dir.display()
        ))),
    }
}

/// Verifies a member's certificate as its peers and Quorate would.
pub(in crate::supervisor) fn verify_leaf(
    certificate: &str,
    side: Side,
    trusted: &str,
    usages: &[Usage],
) -> Result<(), TlsError> {
    pki::verify_strictly(certificate, trusted, usages, Timestamp::now())
        .map_err(|rejection| TlsError::Ca(format!("the {side} certificate would be rejected: {rejection}")))
}

/// Returns the cluster's client certificate for the planner, or `None` if it is missing or unusable.
pub(in crate::supervisor) fn client_leaf(
    dir: &ClusterDir,
    authorities: &CaSet,
) -> Result<Option<Leaf>, FileError> {
    Ok(pki::in_use(&read(&dir.tls(), CLIENT_FILES, authorities)?, CLIENT))
}

/// Issues the cluster's client certificate if it is due or the CA bundle next to it has changed.
pub(crate) fn renew_client_leaf(
    dir: &ClusterDir,
    authorities: &CaSet,
    common_name: &str,
    lifetime: Duration,
) -> Result<(), TlsError> {
    let path = dir.tls();
    let trust = authorities.bundle();
    let has_bundle_changed = files::read(&path.join("ca.crt"))?.as_deref() != Some(&trust);
    if has_bundle_changed
        && authorities.is_replacing_lost_issuer()
        && let Some(kept) = stored_identity(&path, CLIENT_FILES, &path.join("ca.crt"), authorities)?
    {
        return Ok(write_client_files(&path, &trust, &kept.certificate, &kept.key)?);
    }

    let stored = match read(&path, CLIENT_FILES, authorities)? {
        StoredCertificate::Leaf(_) if has_bundle_changed => {
            StoredCertificate::Unreadable { reason: "the CA bundle has changed".into() }
        }
        stored => stored,
    };

    let request = Request { common_name: common_name.into(), names: Vec::new() };
    let Some(issued) = issue_if_due(&stored, &request, authorities, lifetime)? else {
        return Ok(());
    };

    write_client_files(&path, &trust, &issued.certificate, &issued.key)?;
    tracing::info!(path = %path.display(), "issued client certificate");
    Ok(())
}

fn write_client_files(path: &Path, trust: &str, certificate: &str, key: &SecretKey) -> Result<(), FileError> {
    set::write(path, &[("ca.crt", trust), ("client.crt", certificate), ("client.key", key.reveal())])
}

/// Returns the identity with which `up` connects to members. While no CA can sign, that is the stored client certificate, or
/// else the certificate of one of the `members`.
pub(in crate::supervisor) fn operator_identity(
    dir: &ClusterDir,
    side: Side,
    authorities: CaSet,
    members: impl FnOnce() -> Result<Vec<MemberDir>, FileError>,
) -> Result<OperatorIdentity, FileError> {
    if authorities.issuer().is_some() {
        return Ok(OperatorIdentity::Signed(Box::new(authorities)));
    }

    let clients = dir.tls();
    if side == Side::Client
        && let Some(stored) = stored_identity(&clients, CLIENT_FILES, &clients.join("ca.crt"), &authorities)?
    {
        return Ok(OperatorIdentity::Kept(stored));
    }

    for member in members()? {
        let files = ["tls.crt", "tls.key"];
        if let Some(stored) =
            stored_identity(&member.certificate(side), files, &member.trust(side), &authorities)?
        {
            return Ok(OperatorIdentity::Borrowed(stored));
        }
    }
    Ok(OperatorIdentity::Nothing)
}

/// Returns a stored certificate and its key, if they are usable. The `bundle` beside them may have CAs that are lost.
fn stored_identity(
    dir: &Path,
    [certificate, key]: [&str; 2],
    bundle: &Path,
    authorities: &CaSet,
) -> Result<Option<Identity>, FileError> {
    let bundle = files::read(bundle)?.unwrap_or_default();
    let authorities =
        authorities.bundle() + &String::from_iter(authorities.recovered_from([&*bundle]).into_values());
    if authorities.is_empty()
        || !matches!(read(dir, [certificate, key], &CaSet::default())?, StoredCertificate::Leaf(_))
    {
        return Ok(None);
    }

    let certificate = files::read(&dir.join(certificate))?;
    let key = files::read(&dir.join(key))?.map(SecretKey::new);
    Ok(certificate
        .zip(key)
        .map(|(certificate, key)| Identity { certificate, key, authorities }))
}

fn read(
    dir: &Path,
    [certificate, key]: [&str; 2],
    authorities: &CaSet,
) -> Result<StoredCertificate, FileError> {
    let certificate = files::read(&dir.join(certificate))?;
    let key = files::read(&dir.join(key))?.map(SecretKey::new);
    Ok(pki::stored_certificate(certificate.as_deref().zip(key.as_ref()), &authorities.candidates()))
}

/// Returns a new certificate if the stored one is due for renewal and a CA can sign.
fn issue_if_due(
    stored: &StoredCertificate,
    request: &Request,
    authorities: &CaSet,
    lifetime: Duration,
) -> Result<Option<Issued>, TlsError> {
    let now = Timestamp::now();
    let Some(issuer) = authorities.issuer() else {
        return Ok(None);
    };
    let Some(reason) = issuer.renews(stored, request, now) else {
        return Ok(None);
    };

    tracing::debug!(subject = %request.common_name, reason, "certificate is due for renewal");
    Ok(Some(issuer.issue(request, now, lifetime)?))
}

/// Returns the CA bundle that a member's process loads at startup. A CA that is lost is taken from the member's last bundle.
///
/// # Errors
/// Returns an error if the certificate of a trusted CA is missing.
pub(in crate::supervisor) fn trust_bundle(
    member: &MemberDir,
    side: Side,
    trust: &BTreeSet<CaId>,
    authorities: &CaSet,
) -> Result<String, TlsError> {
    let mut recovered = CaSet::default();
    if authorities.issuer().is_none() {
        recovered =
            recovered.also_trusting(&pki::blocks(&files::read(&member.trust(side))?.unwrap_or_default()));
    }

    let certificate = |id| authorities.certificate(id).or_else(|| recovered.certificate(id));
    let bundle = trust.iter().map(certificate).collect::<Option<String>>();
    if let Some(bundle) = bundle
        && !bundle.is_empty()
    {
        return Ok(bundle);
    }

    let ids: Vec<_> = trust.iter().map(|id| id.0.as_str()).collect();
    Err(TlsError::Ca(format!(
        "the certificate of a trusted {side} CA is missing (trusted CAs: {}); restore it from a copy",
        ids.join(", ")
    )))
}

/// Writes a member's CA bundle, unless the file has it already.
pub(in crate::supervisor) fn write_trust(
    member: &MemberDir,
    side: Side,
    bundle: &str,
) -> Result<(), FileError> {
    let path = member.trust(side);
    if matches!(files::read(&path), Ok(Some(stored)) if stored == bundle) {
        return Ok(());
    }

    let dir = path.parent().unwrap_or(&path);
    set::create_private_dir(dir).map_err(|error| FileError::io("creating", dir, error))?;
    files::write(&path, bundle)
}

/// Checks that a member's certificate and CA bundle can be replaced.
pub(in crate::supervisor) fn check_writable(member: &MemberDir, side: Side) -> Result<(), FileError> {
    for dir in member.certificate(side).ancestors().take(2) {
        match access(dir, Access::WRITE_OK | Access::EXEC_OK) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(error) => return Err(FileError::io("writing", dir, error.into())),
        }
    }
    Ok(())
}

/// Returns the paths of a member's peer and client TLS files, where TLS is enabled.
pub(in crate::supervisor) fn certificate_files(
    member: &MemberDir,
    file: &MemberFile,
) -> Sides<Option<CertificateFiles>> {
    CertificateFiles::for_transport(&file.transport, |side| {
        let dir = member.certificate(side);
        [dir.join("tls.crt"), dir.join("tls.key"), member.trust(side)]
    })
}

/// Returns what the certificates of the peer or client CA must be valid for.
pub(crate) fn usages(side: Side, optional_client_certificates: bool) -> &'static [Usage] {
    if side == Side::Client && optional_client_certificates {
        &[Usage::Server]
    } else {
        &Usage::BOTH
    }
}
