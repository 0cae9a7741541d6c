//! The released names of methods that have been renamed.

use std::time::Duration;

use quorate_etcd::http::Http;

use crate::EtcdReadiness;

impl EtcdReadiness {
    #[doc(hidden)]
    pub async fn asked(http: &Http, readyz: &str, within: Duration) -> Self {
        Self::probe(http, readyz, within).await
    }
}
