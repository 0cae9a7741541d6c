//! `spec.backup.extraBackups`.

use std::time::Duration;

use kube::KubeSchema;
use quorate_plan::backlog::ExtraBackups;
use serde::{Deserialize, Serialize};

use crate::{rules, scalars};

pub(crate) const POSITIVE: &str = "use a positive number, or set mode to Never";

/// When extra backups are taken, and how long they are kept.
#[derive(KubeSchema, Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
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
    /// Returns the settings, or `None` if extra backups are turned off or a field is invalid.
    pub fn settings(&self) -> Option<ExtraBackups> {
        let limit =
            |limit: Option<i64>| limit.is_none_or(|limit| limit > 0).then(|| limit.map(i64::unsigned_abs));
        let period = |text: Option<&str>, seconds| {
            text.map_or(Some(Duration::from_secs(seconds)), rules::parse_window)
        };
        self.mode
            .as_deref()
            .is_none_or(|mode| mode == "Automatic")
            .then_some(ExtraBackups {
                revisions: limit(self.after_revisions)?,
                bytes: limit(self.after_bytes)?,
                interval: period(self.min_interval.as_deref(), 300)?,
                keep: period(self.keep.as_deref(), 3600)?,
            })
    }
}
