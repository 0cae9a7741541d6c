//! The released way to choose the source of certificates.

use crate::{
    certificates::Source,
    security::{Listeners, tls_source},
    transport::Listen,
};

impl Source {
    /// Returns the source to use for peer or client TLS. `members` is how the existing members listen, and
    /// `left` is how the members listened whose volumes a previous cluster left behind.
    ///
    /// The spec (`requested`) decides. If it names no source, TLS stays off only if members or volumes exist and none
    /// of them uses TLS. Leftover volumes that used TLS override the spec until the cluster has formed on them.
    pub fn of(requested: Option<Self>, formed: bool, members: &[Listen], left: &[Listen]) -> Self {
        let listeners = Listeners {
            is_formed: formed,
            members: members.to_vec(),
            volumes: left.to_vec(),
            was_plaintext: false,
        };
        tls_source(requested, &listeners)
    }
}
