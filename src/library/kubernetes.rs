//! The Kubernetes platform: the operator's controllers, its caches, and the objects that make up a cluster.

pub use quorate_kubernetes::{Context, RunError, run};

/// Access to the API server: the client, all writes, and a handle for the objects of one cluster.
pub mod api_server {

    /// The connection to the API server.
    pub mod client {
        pub use quorate_kubernetes::api_server::client::{
            Call, ConnectError, DeadlineExceeded as Silent, client, config, connect,
        };
    }

    /// Access to the cached objects of one cluster, and to the writer that changes them.
    pub mod cluster {
        pub use quorate_kubernetes::api_server::cluster::ClusterObjects;
    }

    /// All writes to the API server, and the uncached reads that precede destructive writes.
    pub mod writes {
        pub use quorate_kubernetes::api_server::writes::{
            ApiWriter, CachedKind as Remembered, MemberObject as OfMember,
        };
    }
}

/// A path of 38b947e. Use `kubernetes::controllers::queue::WorkQueue`.
#[doc(hidden)]
pub mod bell {
    pub use quorate_kubernetes::controllers::queue::WorkQueue as Bell;
}

/// In-memory caches of the watched objects, so that a reconcile pass never has to list them.
pub mod cache {

    /// Views: the parts of watched objects that are cached.
    pub mod cached {
        pub use quorate_kubernetes::cache::cached::{
            ClusterView, ContainerView, MemberEntry, MemberView, ObjectView, PodView, PvcView as ClaimView,
            Readiness, Termination as Ended,
        };
    }

    /// An object cache that is fed by a watch and by the operator's own writes.
    pub mod store {
        pub use quorate_kubernetes::cache::store::{Identity, Key, Store, View};
    }

    /// The cache of EtcdUsers.
    pub mod users {
        pub use quorate_kubernetes::cache::users::{UserStore, UserView};
    }

    /// The watches that feed the caches: one for each kind and namespace, shared by all clusters.
    pub mod watch {
        pub use quorate_kubernetes::cache::watch::{Listed, OnChange, Stores, Watched, start};
    }
}

/// Manages a cluster's certificates and credentials, which are stored in Secrets.
pub mod certificates {
    pub use quorate_kubernetes::certificates::{SecretView, Secrets};
}

/// A path of 38b947e. Use `kubernetes::api_server::client`.
#[doc(hidden)]
pub mod client {
    pub use quorate_kubernetes::api_server::client::{
        Call, ConnectError, DeadlineExceeded as Silent, client, connect,
    };
}

/// The cluster, member, backup and user controllers, and the work queue that wakes them.
pub mod controllers {

    /// The backup controller.
    pub mod backup {
        pub use quorate_kubernetes::controllers::backup::{PodProgress, progress};

        /// Watches EtcdBackups and the Pods that work with backups, and runs the controllers of backups and
        /// of backup policies.
        pub mod run {
            pub use quorate_kubernetes::compat::{BackupController, run_backups as run};
        }
    }

    /// The cluster controller, which runs a reconcile loop for each EtcdCluster in a separate task.
    pub mod cluster {
        pub use quorate_kubernetes::compat::{ClusterController, run_clusters as run};
    }

    /// The member controller, which finds a member's missing objects from the caches alone and creates them.
    pub mod member {

        /// Pure functions that decide what a member's PVC and Pod need.
        pub mod plan {
            pub use quorate_kubernetes::controllers::member::plan::{
                MemberPlan, decide, needs_live_read as in_doubt, time_to_bind,
            };
        }

        /// Runs the member controller, which keeps every member's Pod and PVC in place.
        pub mod run {
            pub use quorate_kubernetes::controllers::member::run::run;
        }
    }

    /// Routes object changes to the member controller, the cluster controller, or both.
    pub mod queue {
        pub use quorate_kubernetes::controllers::queue::WorkQueue;
    }

    /// Starts and supervises the controllers and their watches.
    pub mod run {
        pub use quorate_kubernetes::controllers::run::{Context, RunError, run, run_with_image_pull};
    }
}

/// Errors of the Kubernetes platform.
pub mod error {
    pub use quorate_kubernetes::error::{
        CallError, GuardError, KubernetesError, LeafError, RenderError, Template,
    };
}

/// Kubernetes Events (events.k8s.io/v1) for an EtcdCluster, as shown by `kubectl describe`.
pub mod events {
    pub use quorate_kubernetes::events::{EventDraft, EventRecorder, EventSender, Kind, Sender, channel};

    /// Decides which Events a reconcile pass produces.
    pub mod draft {
        pub use quorate_kubernetes::events::draft::{EventDraft, Kind, Reported as Told};
    }

    /// A path of 38b947e. Use `kubernetes::events::draft`.
    #[doc(hidden)]
    pub mod news {
        pub use quorate_kubernetes::events::draft::{EventDraft as News, Kind, Reported as Told};
    }
}

/// A path of 38b947e. Use `kubernetes::platform::guards`.
#[doc(hidden)]
pub mod guards {
    pub use quorate_kubernetes::{
        error::GuardError,
        platform::guards::{Guards, url},
    };
}

/// A path of 38b947e. Use `kubernetes::api_server::writes`.
#[doc(hidden)]
pub mod hands {
    pub use quorate_kubernetes::{
        api_server::writes::{ApiWriter as Hands, CachedKind as Remembered, MemberObject as OfMember},
        error::CallError,
        labels::MANAGER,
    };
}

/// A path of 38b947e. Use `kubernetes::platform::incarnation`.
#[doc(hidden)]
pub mod incarnation {
    pub use super::platform::incarnation::{Facts, incarnation, started};
}

/// The labels, annotations and names that identify the objects of a cluster.
pub mod labels {
    pub use quorate_kubernetes::labels::{
        APP_INSTANCE, APP_MANAGED_BY, APP_NAME, BACKUP_CONTAINER, BACKUP_OF, CHANGED_IN_PLACE, CHECK_BACKUPS,
        CLUSTER, CLUSTER_UID, CONTAINER, FINGERPRINT, FORMED, FORMER_DATA_OF, IMAGE_PULL, IN_SERVICE,
        INIT_CONTAINER, JOIN, JOIN_REQUEST, MANAGER, MEMBER, OPERATOR_IMAGE, RECORDS, REPLACE, REPLACE_DATA,
        REPLACE_DATA_REFUSED, REPLACES, RESERVED as OWN, RESTART, RESTART_ALL, RESTORED, RESULT, RETRY,
        ROTATE, SAFE_TO_EVICT, SCHEDULED, SERIAL, SOLE_VOLUME as ALONE, TRANSPORT, VERSION, authority_secret,
        client_secret, client_service, issued_client_secret, issued_secret, login_secret, member_secret,
        peer_service,
    };
}

/// Leader election with a coordination.k8s.io/v1 Lease, using the timings of client-go.
pub mod leader_election {
    pub use quorate_kubernetes::leader_election::{
        DEADLINE, Elector, LeadershipLost as Lost, Record, TERM, Verdict, evaluate,
    };
}

/// A path of 38b947e. Use `kubernetes::leader_election`.
#[doc(hidden)]
pub mod lease {
    pub use quorate_kubernetes::leader_election::{
        DEADLINE, Elector, LeadershipLost as Lost, Record, TERM, Verdict, evaluate,
    };
}

/// The Kubernetes implementation of the reconciler's `Platform`.
pub mod platform {

    /// The state that all clusters share, and the state that each cluster keeps between reconcile passes.
    pub mod cluster {
        pub use quorate_kubernetes::platform::cluster::{KubernetesPlatform, Shared};
    }

    /// The HTTP client for guards, the supervisor processes in member Pods.
    pub mod guards {
        pub use quorate_kubernetes::platform::guards::{Guards, url};
    }

    /// Builds the planner's view of a member from its Kubernetes objects and its guard's state.
    pub mod incarnation {
        pub use crate::compat::kubernetes::{Facts, incarnation};
        pub use quorate_kubernetes::platform::member::started;
    }
}

/// Renders the desired Kubernetes objects of a cluster, with one function for each kind.
pub mod render {
    pub use crate::compat::backup_pod::backup_pod_with_status;
    pub use quorate_kubernetes::compat::data_request;
    pub use quorate_kubernetes::render::{
        Certificate, CertificateSpec, DEFAULT_MODE, ImagePull, InPlaceFields, RenderContext as Surroundings,
        SecretData as Held, StoreTask, assignment, authority_secret, backup_pod, budget, certificate_names,
        certificates, check, check_service, client_secret, client_service, client_urls,
        deletes_pvcs_with as claims_go_with, differ_in_place, difference, etcd_path as program,
        existing_client_listen as told_client_listen, fingerprint, first_data, ignored, ignored_of_service,
        image, issued_sides, literal, login_secret, member_secret, member_spec, not_applied, owners_to_wait,
        peer_domain, peer_service, pod, pod_fingerprint, pvc as claim, pvc_metadata as claim_metadata,
        recorder, scheduled_backup, shared_names as names_of_all, store_pod, succeeds, transport_annotation,
        user_secret, warnings, without_user,
    };
}

/// A path of 38b947e. Use `kubernetes::cache::store`.
#[doc(hidden)]
pub mod store {
    pub use quorate_kubernetes::cache::store::{Identity, Key, Store, View};
}

/// A path of 38b947e. Use `kubernetes::certificates`.
#[doc(hidden)]
pub mod tls {
    pub use quorate_etcd::IdentityError as TalkError;
    pub use quorate_kubernetes::{
        certificates::{SecretView, Secrets},
        error::LeafError,
        render::{Certificate, CertificateSpec},
    };
}

/// A path of 38b947e. Use `kubernetes::controllers::member::plan`.
#[doc(hidden)]
pub mod upkeep {
    pub use quorate_kubernetes::controllers::member::plan::{
        MemberPlan as Upkeep, decide, needs_live_read as in_doubt, time_to_bind,
    };
}

/// A path of 38b947e. Use `kubernetes::cache::cached`.
#[doc(hidden)]
pub mod views {
    pub use quorate_kubernetes::cache::cached::{
        ClusterView, ContainerView, MemberEntry, MemberView, ObjectView, PodView, PvcView as ClaimView,
        Readiness, Termination as Ended,
    };
}

/// A path of 38b947e. Use `kubernetes::cache::watch`.
#[doc(hidden)]
pub mod watch {
    pub use quorate_kubernetes::cache::watch::{Listed, Stores, start};
}
