//! Module paths of release 38b947e whose items have moved or were renamed, and methods that the operator no longer
//! uses.

use std::{sync::Arc, time::Duration};

use quorate_api::{EtcdBackup, EtcdBackupStatus, EtcdUserStatus};

use crate::{
    api_server::writes::ApiWriter,
    cache::store::{Identity, Key},
    controllers::queue::WorkQueue,
    error::CallError,
};

#[doc(hidden)]
impl ApiWriter {
    pub async fn show_backup(&self, backup: &EtcdBackup, status: &EtcdBackupStatus) -> Result<(), CallError> {
        self.write_backup_status(backup, status).await.map(drop)
    }

    pub async fn show_user(&self, user: &Identity, status: &EtcdUserStatus) -> Result<(), CallError> {
        self.write_user_status(user, status).await.map(drop)
    }
}

impl WorkQueue {
    #[doc(hidden)]
    #[deprecated(note = "the member controller schedules its own retries")]
    pub fn requeue_member_after(self: &Arc<Self>, key: Key, pause: Duration) {
        let queue = Arc::clone(self);
        tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            queue.enqueue_member(key);
        });
    }
}

#[doc(hidden)]
#[deprecated(note = "use `kubernetes::controllers::queue::WorkQueue`")]
pub mod bell {
    pub use crate::controllers::queue::WorkQueue as Bell;
}

#[doc(hidden)]
#[deprecated(note = "use `kubernetes::api_server::client`")]
pub mod client {
    pub use crate::api_server::client::{Call, ConnectError, Silent, client, connect};
}

#[doc(hidden)]
#[deprecated(note = "use `kubernetes::platform::guards`")]
pub mod guards {
    pub use crate::{
        error::GuardError,
        platform::guards::{Guards, url},
    };
}

#[doc(hidden)]
#[deprecated(note = "use `kubernetes::api_server::writes`")]
pub mod hands {
    pub use crate::{
        api_server::writes::{ApiWriter as Hands, OfMember, Remembered},
        error::CallError,
        labels::MANAGER,
    };
}

#[doc(hidden)]
#[deprecated(note = "use `kubernetes::platform::incarnation`")]
pub mod incarnation {
    pub use crate::platform::incarnation::{Facts, incarnation, started};
}

#[doc(hidden)]
#[deprecated(note = "use `kubernetes::leader_election`")]
pub mod lease {
    pub use crate::leader_election::{DEADLINE, Elector, Lost, Record, TERM, Verdict, evaluate};
}

#[doc(hidden)]
#[deprecated(note = "use `kubernetes::cache::store`")]
pub mod store {
    pub use crate::cache::store::{Identity, Key, Store, View};
}

#[doc(hidden)]
#[deprecated(note = "use `kubernetes::certificates`")]
pub mod tls {
    pub use quorate_etcd::IdentityError as TalkError;

    pub use crate::{
        certificates::{SecretView, Secrets},
        error::LeafError,
        render::{Certificate, CertificateSpec},
    };
}

#[doc(hidden)]
#[deprecated(note = "use `kubernetes::controllers::member::plan`")]
pub mod upkeep {
    pub use crate::controllers::member::plan::{MemberPlan as Upkeep, decide, in_doubt, time_to_bind};
}

#[doc(hidden)]
#[deprecated(note = "use `kubernetes::cache::cached`")]
pub mod views {
    pub use crate::cache::cached::{
        ClaimView, ClusterView, ContainerView, Ended, MemberEntry, MemberView, ObjectView, PodView, Readiness,
    };
}

#[doc(hidden)]
#[deprecated(note = "use `kubernetes::cache::watch`")]
pub mod watch {
    pub use crate::cache::watch::{Listed, Stores, start};
}
