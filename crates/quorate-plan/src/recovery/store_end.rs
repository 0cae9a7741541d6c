//! How far a backup store reaches, which tells whether a restore loses less than a recovery.

use crate::{
    backups::{StoreCheck, VerifiedBackup},
    reading::Reading,
};

/// The end of a store, or `None` if it has no verified backup of the cluster.
pub type StoreReading = Reading<Option<StoreEnd>>;

/// The last point of a cluster's history that a store can restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreEnd {
    /// The revision of that point.
    pub revision: i64,
    /// The time of that point.
    pub time: String,
}

/// Interprets a check of the store in `spec.backup`. `known` is the newest backup in the cluster's status. Returns `None` if
/// there is neither.
///
/// A check with a problem does not show the end: the store may be a partial copy, or hold several histories.
pub fn store_end(check: Option<StoreCheck>, known: Option<VerifiedBackup>) -> Option<StoreReading> {
    let (found, error) = match check {
        Some(StoreCheck { newest, problem: None, .. }) => {
            return Some(Reading::Current(newest.map(|backup| last_point(backup).0)));
        }
        Some(StoreCheck { newest, problem: Some(problem), .. }) => (newest, problem),
        None if known.is_some() => (None, "the cluster has no spec.backup, so no store was read".to_owned()),
        None => return None,
    };

    let points = known.into_iter().chain(found).map(last_point);
    Some(match points.max_by_key(|(end, _)| end.revision) {
        Some((end, at)) => Reading::Earlier { value: Some(end), at, error },
        None => Reading::Failed(error),
    })
}

/// Returns the last point that is known from a backup, and when the store had it.
fn last_point(backup: VerifiedBackup) -> (StoreEnd, String) {
    match backup.restorable {
        Some(range) => (StoreEnd { revision: range.until_revision, time: range.until }, range.checked),
        None => (StoreEnd { revision: backup.revision, time: backup.time.clone() }, backup.time),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backups::Restorable;

    #[test]
    fn only_a_check_without_a_problem_shows_the_end_of_the_store() {
        let snapshot = VerifiedBackup { revision: 5, time: "09:00".into(), ..VerifiedBackup::default() };
        let range = Restorable {
            until_revision: 55,
            until: "10:00".into(),
            checked: "10:01".into(),
            ..Restorable::default()
        };
        let with_log = VerifiedBackup { restorable: Some(Box::new(range)), ..snapshot.clone() };

        let end = |revision, time: &str| Some(StoreEnd { revision, time: time.into() });
        let earlier = |value, at: &str| Reading::Earlier { value, at: at.into(), error: "denied".into() };
        for (found, problem, known, expected) in [
            (Some(&with_log), None, Some(&snapshot), Reading::Current(end(55, "10:00"))),
            (None, None, None, Reading::Current(None)),
            (None, Some("denied"), None, Reading::Failed("denied".into())),
            (None, Some("denied"), Some(&snapshot), earlier(end(5, "09:00"), "09:00")),
            (None, Some("denied"), Some(&with_log), earlier(end(55, "10:00"), "10:01")),
            (Some(&with_log), Some("denied"), Some(&snapshot), earlier(end(55, "10:00"), "10:01")),
        ] {
            let check = StoreCheck {
                access: None,
                expected: None,
                newest: found.cloned(),
                problem: problem.map(Into::into),
            };
            assert_eq!(store_end(Some(check), known.cloned()), Some(expected));
        }

        assert_eq!(store_end(None, None), None);
        assert!(matches!(store_end(None, Some(snapshot)), Some(Reading::Earlier { .. })));
    }
}
