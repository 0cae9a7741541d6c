//! The calls and failures that only a backup needs.

use etcd_client::{GetOptions, Member};
use hyper::Uri;
use quorate_plan::ClusterId;

use super::{Call, Failure, MemberClient, client::Result};

impl MemberClient {
    /// Returns the number of keys.
    ///
    /// # Errors
    /// Returns a classified [`Failure`].
    pub async fn key_count(&self) -> Result<i64> {
        let options = GetOptions::new().with_all_keys().with_count_only().with_serializable();
        let response = self
            .grpc(Call::Scan, async move |mut etcd| etcd.kv.get("", Some(options)).await)
            .await?;
        Ok(response.count())
    }

    /// Returns one of the [`Self::client_urls`] of each member, with this client's scheme and on the host of a peer URL.
    ///
    /// # Errors
    /// Fails if the member list cannot be read.
    pub async fn direct_client_urls(&self) -> Result<Vec<String>> {
        let response = self
            .grpc(Call::Members, async move |mut etcd| etcd.cluster.member_list().await)
            .await?;

        let own_url = parse_url(&self.inner.endpoint.client_url);
        let urls = response
            .members()
            .iter()
            .filter_map(|member| direct_client_url(member, &own_url));
        Ok(urls.cloned().collect())
    }

    /// Returns the failure for a member that turns out to belong to the cluster `found` instead of the expected one.
    pub fn other_cluster(&self, found: ClusterId) -> Failure {
        let reason = format!("it now belongs to another cluster ({found})");
        Failure::unexpected_response(Call::Status, &self.inner.endpoint.client_url, reason)
    }

    /// Returns the failure for a member whose data differs from that of others, while no two members agree.
    pub fn disputed_data(&self) -> Failure {
        let reason = "the members have different data, and no two of them agree; check them with `quorate status`, \
                      or pass --skip-verification to back up one of them";
        Failure::unexpected_response(Call::HashKv, &self.inner.endpoint.client_url, reason.to_owned())
    }
}

fn direct_client_url<'m>(member: &'m Member, own_url: &Uri) -> Option<&'m String> {
    member.client_urls().iter().find(|url| {
        let url = parse_url(url);
        let is_on_peer_host = member.peer_urls().iter().any(|peer| parse_url(peer).host() == url.host());
        url.scheme() == own_url.scheme() && is_on_peer_host
    })
}

fn parse_url(url: &str) -> Uri {
    url.parse().unwrap_or_default()
}

impl Failure {
    /// Returns whether the request named a revision that is compacted or in the future.
    pub fn is_out_of_range(&self) -> bool {
        self.code == Some(tonic::Code::OutOfRange)
    }
}
