//! Interprets etcd's `/readyz` response.

use std::time::Duration;

use quorate_etcd::http::Http;

/// The readiness that etcd reports at `/readyz`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EtcdReadiness {
    /// The member serves linearizable reads.
    Serves,
    /// The member has caught up, and is unready only because it is a learner.
    Learns,
    /// The member is not ready.
    No,
    /// The request failed or timed out.
    NoResponse,
}

impl EtcdReadiness {
    /// Queries the URL `readyz` once, with the timeout `within`.
    pub async fn probe(http: &Http, readyz: &str, within: Duration) -> Self {
        match http.get(readyz, within).await {
            Ok(reply) => Self::from_response(reply.status, &String::from_utf8_lossy(&reply.body)),
            Err(_) => Self::NoResponse,
        }
    }

    /// Parses a response, whose body lists each check with its result.
    fn from_response(status: u16, body: &str) -> Self {
        let failed_checks: Vec<_> = body.lines().filter_map(|line| line.strip_prefix("[-]")).collect();
        match (status, &*failed_checks) {
            (200, _) => Self::Serves,
            (_, [check]) if check.starts_with("non_learner") => Self::Learns,
            _ => Self::No,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_caught_up_learner_is_recognized() {
        let (learner, read) = ("[-]non_learner failed: not supported for learner\n", "linearizable_read");
        for (status, body, readiness) in [
            (200, "ok\n".to_owned(), EtcdReadiness::Serves),
            (503, format!("{learner}[+]{read} ok\n"), EtcdReadiness::Learns),
            (503, format!("[+]{read} ok\n{learner}"), EtcdReadiness::Learns),
            (503, format!("{learner}[-]{read} failed: context canceled\n"), EtcdReadiness::No),
            (503, format!("[+]non_learner ok\n[-]{read} failed: etcdserver: no leader\n"), EtcdReadiness::No),
            (404, "404 page not found\n".to_owned(), EtcdReadiness::No),
        ] {
            assert_eq!(EtcdReadiness::from_response(status, &body), readiness, "{status} {body}");
        }
    }
}
