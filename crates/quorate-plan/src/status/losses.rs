//! What a recovery can start from, after a majority of the voters has lost its data.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    MemberName, Membership, World, restore,
    rules::outage::{self, Outage},
};

/// The voters of a cluster that can be recovered.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct LossesStatus {
    /// The voters that still have their data or at least their database, sorted by name.
    pub survivors: Vec<Survivor>,
    /// A description of each voter that has lost data.
    pub lost: Vec<String>,
}

impl LossesStatus {
    pub(super) fn from_world(world: &World) -> Option<Self> {
        let Membership::Unknown { unconfirmed_members, .. } = &world.membership else {
            return None;
        };
        let outage = outage::kind(world, &outage::voters(world, unconfirmed_members));
        if world.record.cluster_id.is_none() || !matches!(outage, Outage::DataLost) {
            return None;
        }

        let restore::Losses { mut survivors, lost } = restore::losses(world).ok()?;
        survivors.sort();

        let survivors = survivors.into_iter().map(|name| {
            let member = world.members.iter().find(|member| member.name == name);
            Survivor { name, revision: member.and_then(recoverable_revision) }
        });
        Some(Self { survivors: survivors.collect(), lost })
    }
}

fn recoverable_revision(member: &crate::Member) -> Option<i64> {
    if member.data_loss_evidence().is_some() {
        return member.resources.database_revision;
    }

    // An intact write-ahead log may be ahead of the database.
    member.report.as_ref().map(|report| report.revision)
}

/// A voter that still has its data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Survivor {
    /// The member name.
    #[schemars(with = "String")]
    pub name: MemberName,
    /// The revision of the member's data. Absent if that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<i64>,
}
