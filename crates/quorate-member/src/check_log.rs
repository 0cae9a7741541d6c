//! Reads from etcd's log what its initial corruption check has found.
//!
//! The check fails if any peer differs. A damaged member that has started unchecked would therefore keep every healthy
//! member from starting after it, and the remaining voters could not outvote it.

/// Returns whether a line of etcd's log is a warning of its corruption checks. Their other lines depend on the log level.
pub(crate) fn is_from_check(line: &str) -> bool {
    line.contains(r#""level":"warn""#) && line.contains(r#""caller":"etcdserver/corrupt.go"#)
}

/// Returns whether the complete log of one run proves that the member's data matched that of all peers but one.
///
/// The check runs only with at least two peers, and warns of each peer that differs or cannot be compared. Only the
/// initial check has this warning.
pub fn has_single_dissenter(log: &str) -> bool {
    let warnings: Vec<_> = log.lines().filter(|line| is_from_check(line)).collect();
    matches!(warnings[..], [only] if only.contains(r#""msg":"found different hash values from remote peer""#))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_comparison_proves_that_a_single_peer_differs() {
        let start = ("info", "starting initial corruption check");
        let differs = ("warn", "found different hash values from remote peer");

        for (messages, expected) in [
            (&[start, differs][..], true),
            (&[differs], true),
            (&[start, differs, differs], false),
            (&[start, ("warn", "failed hash kv request"), differs], false),
            (&[start, differs, ("warn", "cannot fetch hash from slow remote peer")], false),
            (&[start, ("warn", "found different compact revision values from remote peer")], false),
            (&[start, ("info", "initial corruption checking passed; no corruption")], false),
            (&[], false),
        ] {
            let mut log = String::from("{\"caller\":\"embed/etcd.go:1\"}\n");
            for (level, message) in messages {
                log +=
                    &format!(r#"{{"level":"{level}","caller":"etcdserver/corrupt.go:1","msg":"{message}"}}"#);
                log.push('\n');
            }

            assert_eq!(has_single_dissenter(&log), expected, "{messages:?}");
        }
    }
}
