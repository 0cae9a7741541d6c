//! Changes of TLS, and CAs and certificates that are lost or would not work.

mod ca_rotation;
mod external_certificates;
mod lost_ca;
mod secrets;
mod tls_changes;
mod tls_failures;
