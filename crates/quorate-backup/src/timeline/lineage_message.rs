//! Reads the lineage of a restore that is stored only in the message of the `Restored` condition.

use super::Lineage;

impl Lineage {
    /// Returns the lineage that the notes in the message of the `Restored` condition describe.
    pub fn from_message(message: &str) -> Self {
        // The notes come after the location of the backup, which is the only text that a user controls.
        let note = |label: &str| {
            let (_, rest) = message.rsplit_once(&format!(". {label}: timeline "))?;
            rest.split('.').next()
        };

        Self {
            parent: note("parent").and_then(|text| text.replace(" at revision ", "@").parse().ok()),
            replaces: note("replaces").and_then(|text| text.parse().ok()),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_plan::{ClusterId, MemberId};

    use super::*;
    use crate::Restored;

    #[test]
    fn a_message_of_08effe3_has_a_lineage() {
        let message = "restored: /tmp/tmp.qt0zU3R5b5/b/_/demo/bbb1d91bb9fed625/2026-12-28T08-37-40.182Z (cluster demo, \
                       revision 1). parent: timeline bbb1d91bb9fed625 at revision 1. revision: 1000000001; watchers \
                       get a compaction error and must list again. replaces: timeline bbb1d91bb9fed625";
        let expected =
            Lineage { parent: "bbb1d91bb9fed625@1".parse().ok(), replaces: "bbb1d91bb9fed625".parse().ok() };
        assert_eq!(Lineage::from_message(message), expected);
        assert_eq!(expected.flags().len(), 2);
    }

    #[test]
    fn the_message_of_a_restore_has_its_lineage() {
        let (parent, replaces) = (Some("cdf8-2@17".parse().unwrap()), Some("ab".parse().unwrap()));
        for (parent, replaces) in [(None, None), (parent, None), (None, replaces), (parent, replaces)] {
            let lineage = Lineage { parent, replaces };
            for after in [vec![], vec![("revision".to_owned(), "1000000017".to_owned())]] {
                let notes = [vec![("restored".into(), "s3://a/b".into())], lineage.notes(), after].concat();
                let restored = Restored {
                    cluster_id: ClusterId(1),
                    member_id: MemberId(1),
                    revision: 1,
                    is_auth_enabled: false,
                    notes,
                };
                assert_eq!(Lineage::from_message(&restored.message()), lineage);
            }
        }
    }
}
