//! What an etcd says of itself at `/readyz`.

use std::time::Duration;

use quorate_etcd::http::Http;

/// What etcd says of itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Word {
    /// It serves linearizable reads.
    Serves,
    /// It could, knowing all that was written, but for being a learner.
    Learns,
    /// It does not serve.
    No,
    /// Nobody answers, or not in time.
    Silent,
}

impl Word {
    /// Asks for it, once.
    pub async fn asked(http: &Http, readyz: &str, within: Duration) -> Self {
        match http.get(readyz, within).await {
            Ok(reply) => Self::of(reply.status, &String::from_utf8_lossy(&reply.body)),
            Err(_) => Self::Silent,
        }
    }

    /// Reads the answer, which names every check with its outcome.
    fn of(status: u16, body: &str) -> Self {
        let failed: Vec<_> = body.lines().filter_map(|line| line.strip_prefix("[-]")).collect();
        match (status, &*failed) {
            (200, _) => Self::Serves,
            (_, [one]) if one.starts_with("non_learner") => Self::Learns,
            _ => Self::No,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_learner_says() {
        let (learner, read) = ("[-]non_learner failed: not supported for learner\n", "linearizable_read");
        for (status, body, word) in [
            (200, "ok\n".to_owned(), Word::Serves),
            (503, format!("{learner}[+]{read} ok\n"), Word::Learns),
            (503, format!("[+]{read} ok\n{learner}"), Word::Learns),
            (503, format!("{learner}[-]{read} failed: context canceled\n"), Word::No),
            (503, format!("[+]non_learner ok\n[-]{read} failed: etcdserver: no leader\n"), Word::No),
            (404, "404 page not found\n".to_owned(), Word::No),
        ] {
            assert_eq!(Word::of(status, &body), word, "{status} {body}");
        }
    }
}
