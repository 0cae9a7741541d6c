//! Reads from etcd's log what its initial corruption check has found.
//!
//! The check fails if any peer differs. A damaged member that has started unchecked would therefore keep every healthy
//! member from starting after it, and the remaining voters could not outvote it.

/// Returns whether a line of etcd's log comes from its corruption checks.
pub(crate) fn is_from_check(line: &str) -> bool {
    line.contains("etcdserver/corrupt.go")
}

/// Returns whether the log of one run proves that the member's data matched that of all peers but one.
///
/// The check runs only with at least two peers, and logs a line for each peer that differs or cannot be compared.
pub fn has_single_dissenter(log: &str) -> bool {
    let lines: Vec<_> = log.lines().filter(|line| is_from_check(line)).collect();
    let [first, second] = lines[..] else {
        return false;
    };

    first.contains("starting initial corruption check")
        && second.contains("found different hash values from remote peer")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_comparison_proves_that_a_single_peer_differs() {
        let start = "starting initial corruption check";
        let differs = "found different hash values from remote peer";

        for (messages, expected) in [
            (&[start, differs][..], true),
            (&[start, differs, differs], false),
            (&[start, "failed hash kv request", differs], false),
            (&[start, differs, "cannot fetch hash from slow remote peer"], false),
            (&[start, differs, "found different compact revision values from remote peer"], false),
            (&[start, "initial corruption checking passed; no corruption"], false),
            // The beginning of the log is missing.
            (&[differs], false),
            (&[], false),
        ] {
            let mut log = String::from("{\"caller\":\"embed/etcd.go:1\"}\n");
            for message in messages {
                log += &format!("{{\"caller\":\"etcdserver/corrupt.go:1\",\"msg\":\"{message}\"}}\n");
            }

            assert_eq!(has_single_dissenter(&log), expected, "{messages:?}");
        }
    }
}
