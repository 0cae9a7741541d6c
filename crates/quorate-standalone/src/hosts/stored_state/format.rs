//! The JSON form of the cluster state, in `register.json`, in etcd and between agents. Unlike `record.yaml`, it has three
//! parts of the cluster record in `extras`.

use std::{collections::BTreeMap, mem::take};

use jiff::Timestamp;
use quorate_backup::timeline::Provenance;
use quorate_plan::{Sides, configuration::ConfigurationRecord, join::JoinRequest};
use serde::{Deserialize, Serialize};

use super::{Extras, HostEntry, MemberEntry, StateVersion, StoredState};
use crate::supervisor::{
    added_format::Added, backups::BackupsFile, is_default, state::RecordFile, tls::UserFiles,
};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StateJson {
    format: u32,
    stamp: StateVersion,
    cluster: RecordFile,
    hosts: Vec<HostEntry>,
    members: Vec<MemberEntry>,
    #[serde(rename = "secured")]
    uses_tls: Sides<bool>,
    authorities: Sides<BTreeMap<String, String>>,
    rotate: Option<Timestamp>,
    join_request: Option<JoinRequest>,
    backups: BackupsFile,
    user_files: UserFiles,
    #[serde(default, skip_serializing_if = "is_default")]
    extras: ExtrasJson,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
struct ExtrasJson {
    #[serde(flatten)]
    extras: Extras,
    #[serde(default, skip_serializing_if = "is_default")]
    lineage: Option<Provenance>,
    #[serde(default, skip_serializing_if = "is_default")]
    added: Added,
    #[serde(default, skip_serializing_if = "is_default")]
    configurations: ConfigurationRecord,
}

impl From<StoredState> for StateJson {
    fn from(state: StoredState) -> Self {
        let mut cluster = state.cluster;
        let extras = ExtrasJson {
            extras: state.extras,
            lineage: cluster.lineage.take(),
            added: Added::split_off(&mut cluster.spec),
            configurations: take(&mut cluster.configurations),
        };

        Self {
            format: state.format,
            stamp: state.stamp,
            cluster,
            hosts: state.hosts,
            members: state.members,
            uses_tls: state.uses_tls,
            authorities: state.authorities,
            rotate: state.rotate,
            join_request: state.join_request,
            backups: state.backups,
            user_files: state.user_files,
            extras,
        }
    }
}

impl From<StateJson> for StoredState {
    fn from(json: StateJson) -> Self {
        let ExtrasJson { extras, lineage, added, configurations } = json.extras;
        let mut cluster = RecordFile { lineage, configurations, ..json.cluster };
        added.merge_into(&mut cluster.spec);

        Self {
            format: json.format,
            stamp: json.stamp,
            cluster,
            hosts: json.hosts,
            members: json.members,
            uses_tls: json.uses_tls,
            authorities: json.authorities,
            rotate: json.rotate,
            join_request: json.join_request,
            backups: json.backups,
            user_files: json.user_files,
            extras,
        }
    }
}
