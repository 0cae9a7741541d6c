//! The stored form of `spec.tls.client.serverOnly`.
//!
//! Operators, guards and agents store and exchange the setting as an entry in a member template's `extraArgs`.
//! Running Pods carry that entry, so another form would restart them.

use crate::{EtcdOptions, EtcdVersion, MemberTemplate, Transport};

/// A spec cannot set this flag.
const CLIENT_CERT_AUTH: &str = "client-cert-auth";

impl EtcdOptions {
    /// Returns whether a member with these stored options accepts TLS clients without a certificate.
    pub fn is_server_only(&self) -> bool {
        self.extra_args.contains_key(CLIENT_CERT_AUTH)
    }

    /// Sets whether a member with these stored options accepts TLS clients without a certificate.
    pub fn set_server_only(&mut self, server_only: bool) {
        if server_only {
            self.extra_args.insert(CLIENT_CERT_AUTH.into(), "false".into());
        } else {
            self.extra_args.remove(CLIENT_CERT_AUTH);
        }
    }

    /// Separates stored options into the user's options and `serverOnly`.
    pub(crate) fn split_server_only(mut self) -> (Self, bool) {
        let server_only = self.extra_args.remove(CLIENT_CERT_AUTH).is_some();
        (self, server_only)
    }

    /// Reverses [`Self::split_server_only`].
    fn with_server_only(mut self, server_only: bool) -> Self {
        self.set_server_only(server_only);
        self
    }
}

impl MemberTemplate {
    pub(crate) fn new(
        version: EtcdVersion,
        options: EtcdOptions,
        transport: Transport,
        server_only: bool,
    ) -> Self {
        Self { version, options: options.with_server_only(server_only), transport }
    }
}
