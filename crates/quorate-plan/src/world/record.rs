//! What is written down of a cluster.

use serde::{Deserialize, Serialize};

use crate::{join::Join, name::ClusterId, transport::AuthorityId};

/// The facts that can't be observed again. They are written down before anything relies on them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Record {
    /// The ID of the cluster, once it formed. From then on no member starts with the state `new` again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<ClusterId>,
    /// How many names were given out; the next member gets the name after this one.
    pub serial: u64,
    /// Where peers reach the member that was made last, unless its name stands in the URL: a learner that lost its place before
    /// it ever started is known by nothing else.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub newest: Vec<String>,
    /// How the cluster was joined, if others formed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub join: Option<Box<Join>>,
}

impl Record {
    /// That of a cluster which is about to be joined.
    pub fn of_join(join: Join) -> Self {
        Self { cluster_id: Some(join.cluster_id), join: Some(Box::new(join)), ..Self::default() }
    }

    /// The join of this very cluster.
    pub fn join(&self) -> Option<&Join> {
        self.join.as_deref().filter(|join| Some(join.cluster_id) == self.cluster_id)
    }

    /// The same, while there are old members.
    pub fn open_join(&self) -> Option<&Join> {
        self.join().filter(|join| join.is_open())
    }

    /// Whether an authority is one of the old members'.
    pub(crate) fn took_over(&self, authority: &AuthorityId) -> bool {
        self.join.as_ref().is_some_and(|join| join.authorities.contains(authority))
    }
}
