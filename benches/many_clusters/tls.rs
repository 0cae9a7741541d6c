//! The TLS settings of a simulated member, from the Secret that the operator wrote for it.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::Secret;
use kube::Api;
use quorate_kubernetes::labels;
use quorate_member::guard::protocol::{authorities_file, certificate_file, key_file};
use quorate_plan::Side;
use rustls::{
    RootCertStore, ServerConfig,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
    server::WebPkiClientVerifier,
};
use tokio_rustls::TlsAcceptor;

/// Waits for the Secret of a member, as the kubelet does.
pub async fn secret(secrets: &Api<Secret>, member: &str) -> Secret {
    loop {
        match secrets.get(&labels::member_secret(member)).await {
            Ok(secret) => return secret,
            Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
}

/// Returns an acceptor that requires a client certificate.
pub fn acceptor(secret: &Secret, side: Side) -> TlsAcceptor {
    let file = |name: &str| secret.data.as_ref().unwrap()[name].0.as_slice();
    let certificates = |name| CertificateDer::pem_slice_iter(file(name)).map(Result::unwrap);
    let provider = Arc::new(quorate_etcd::crypto_provider());
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates(authorities_file(side)));
    let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider));
    let key = PrivateKeyDer::from_pem_slice(file(key_file(side))).unwrap();
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(clients.build().unwrap())
        .with_single_cert(certificates(certificate_file(side)).collect(), key)
        .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Arc::new(config).into()
}
