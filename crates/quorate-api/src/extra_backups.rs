//! `spec.backup.extraBackups`.

use std::time::Duration;

use kube::KubeSchema;
use quorate_plan::backlog::ExtraBackups;
use serde::{Deserialize, Serialize};

use crate::{rules, scalars};

pub(crate) const POSITIVE: &str = "use a positive number, or set mode to Never";
const DEFAULT_MIN_INTERVAL: Duration = Duration::from_secs(300);
const DEFAULT_KEEP: Duration = Duration::from_secs(3600);

/// When extra backups are taken, and how long they are kept.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExtraBackupsSpec {
    /// Automatic (the default) or Never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::one_of(&rules::MAINTENANCE_MODES))]
    pub mode: Option<String>,
    /// Number of revisions since the newest backup at which an extra backup is taken. Defaults to 75000, or to that
    /// many for each GiB of a larger backup.
    #[serde(default, deserialize_with = "scalars::optional", skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = rules::rule("self > 0", POSITIVE))]
    pub after_revisions: Option<i64>,
    /// Size of the changes since the newest backup, in bytes, at which an extra backup is taken. Defaults to 64 MiB,
    /// or to that much for each GiB of a larger backup.
    #[serde(default, deserialize_with = "scalars::optional", skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = rules::rule("self > 0", POSITIVE))]
    pub after_bytes: Option<i64>,
    /// Minimum time between the end of a backup and an extra backup, such as 90s, 10m or 1h. Defaults to 5m.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::window())]
    pub min_interval: Option<String>,
    /// Retention period of a new extra backup, such as 30m or 24h. Defaults to 1h. An extra backup stays longer while
    /// it is the newest backup, or while a part of the change log cannot be restored without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = rules::WORD_LENGTH))]
    #[x_kube(validation = rules::window())]
    pub keep: Option<String>,
}

impl ExtraBackupsSpec {
    /// Returns whether no field is set.
    pub fn is_unset(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the settings, or `None` if extra backups are turned off or a field is invalid.
    pub fn settings(&self) -> Option<ExtraBackups> {
        let is_enabled = self.mode.as_deref().is_none_or(|mode| mode == "Automatic");
        let has_valid_limits = self.after_revisions.is_none_or(i64::is_positive)
            && self.after_bytes.is_none_or(i64::is_positive);
        if !is_enabled || !has_valid_limits {
            return None;
        }

        Some(ExtraBackups {
            revisions: self.after_revisions.map(i64::unsigned_abs),
            bytes: self.after_bytes.map(i64::unsigned_abs),
            interval: parse_period(self.min_interval.as_deref(), DEFAULT_MIN_INTERVAL)?,
            keep: parse_period(self.keep.as_deref(), DEFAULT_KEEP)?,
        })
    }
}

fn parse_period(text: Option<&str>, default: Duration) -> Option<Duration> {
    match text {
        Some(text) => rules::parse_window(text),
        None => Some(default),
    }
}
