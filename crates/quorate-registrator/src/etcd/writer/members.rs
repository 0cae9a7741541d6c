//! Reads etcd's member list, which names further endpoints and shows whether etcd has clients on other hosts.

use tokio::sync::watch;

use super::Writer;
use crate::etcd::{endpoints::is_on_loopback, error::CallError};

impl Writer {
    /// Returns a receiver of [`Rules::is_etcd_on_loopback`](crate::rules::Rules::is_etcd_on_loopback).
    pub(crate) fn watch_loopback(&self) -> watch::Receiver<bool> {
        self.is_etcd_on_loopback.subscribe()
    }

    /// Reads the member list, if anything depends on it. A list that cannot be read changes nothing.
    ///
    /// # Errors
    /// Returns an error if etcd is unreachable.
    pub(crate) async fn list_members(&mut self) -> Result<(), CallError> {
        if !self.discovers && !self.checks_loopback {
            return Ok(());
        }

        let list = match self.store.members().await {
            Ok(list) => list,
            Err(error) if error.kind.needs_connection() => return Err(error),
            Err(error) => {
                self.on_members_refused(&error);
                return Ok(());
            }
        };
        self.members_error.settle();

        if self.discovers {
            self.store.discover(&list);
        }

        if self.checks_loopback && !list.members().is_empty() {
            let are_on_loopback = list
                .members()
                .iter()
                .all(|member| is_on_loopback(member.peer_urls(), member.client_urls()));
            self.is_etcd_on_loopback
                .send_if_modified(|last| std::mem::replace(last, are_on_loopback) != are_on_loopback);
        }
        Ok(())
    }

    fn on_members_refused(&mut self, error: &CallError) {
        if self.discovers {
            tracing::warn!(error = error.message, "cannot list etcd's members to discover endpoints");
            self.discovers = false;
        }

        if self.checks_loopback && self.members_error.is_new(&error.message) {
            tracing::warn!(
                error = error.message,
                "cannot list etcd's members to check whether other hosts read the keys; if they do, set -ip to \
                 the address at which they reach this host"
            );
        }
    }
}
