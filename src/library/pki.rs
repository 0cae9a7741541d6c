//! Creates CAs, issues certificates and reads them: ECDSA P-256, PKCS#8 and PEM.

pub use quorate_pki::{
    Authorities, Authority, Certificate, Entries, ExternalCertificate, Issued, Password, PkiError, Request,
    SecretKey, USER_FILES, UserCredentials, blocks, bundle, in_use, seal, stored_certificate as kept, unseal,
};
