//! Signs a certificate in the exact name of its CA.
//!
//! Verifiers compare the issuer with the CA's subject byte for byte. rcgen cannot represent every name: it keeps
//! one value of each attribute type, which breaks `DC=com, DC=example`, and it rejects multi-valued parts.

use pem::{EncodeConfig, LineEnding, Pem};
use rcgen::{CertificateParams, Error, Issuer, KeyIdMethod, KeyPair, SigningKey};

use super::{Certificate, signer::Signer};

/// The index of the issuer in a version 3 `TBSCertificate` (RFC 5280, section 4.1).
const ISSUER_FIELD: usize = 3;

/// Returns the certificate for `key` in PEM. rcgen writes it with a placeholder as the issuer, which is then
/// replaced with the subject of `authority`.
pub(super) fn sign(
    params: &CertificateParams,
    key: &KeyPair,
    authority: &Certificate,
    signer: &Signer,
) -> Result<String, Error> {
    let mut placeholder = CertificateParams::default();
    placeholder.key_identifier_method =
        authority.key_id.clone().map_or(KeyIdMethod::Sha256, KeyIdMethod::PreSpecified);
    let draft = params.signed_by(key, &Issuer::new(placeholder, signer))?;

    let [body, algorithm, _]: [Vec<u8>; 3] =
        fields(draft.der())?.try_into().map_err(|_| Error::CouldNotParseCertificate)?;
    let mut body = fields(&body)?;
    let issuer = body.get_mut(ISSUER_FIELD).ok_or(Error::CouldNotParseCertificate)?;
    issuer.clone_from(&authority.subject);
    let body = sequence(&body);

    let signature = signer.sign(&body)?;
    let signature = yasna::construct_der(|writer| writer.write_bitvec_bytes(&signature, signature.len() * 8));
    let certificate = Pem::new("CERTIFICATE", sequence(&[body, algorithm, signature]));
    Ok(pem::encode_config(&certificate, EncodeConfig::new().set_line_ending(LineEnding::LF)))
}

/// Splits a DER sequence into its encoded fields.
fn fields(der: &[u8]) -> Result<Vec<Vec<u8>>, Error> {
    yasna::parse_der(der, |reader| reader.collect_sequence_of(|field| field.read_der()))
        .map_err(|_| Error::CouldNotParseCertificate)
}

fn sequence(fields: &[Vec<u8>]) -> Vec<u8> {
    yasna::construct_der(|writer| {
        writer.write_sequence(|writer| {
            for field in fields {
                writer.next().write_der(field);
            }
        });
    })
}
