//! The released `Platform` trait, and its conversions from and to the current trait.

use std::{collections::BTreeMap, error::Error, sync::Arc, time::Duration};

use quorate_engine::{self as engine, compat::Observed};
use quorate_hosts::{local::ProcessPlatform, supervisor::ProcessError};
use quorate_kubernetes::platform::cluster::KubernetesPlatform;
use quorate_pki::Password;
use quorate_plan::{
    Admission, Blocker, ClusterId, Desired, MemberConfig, MemberName, MemberTemplate, Side, Transport,
    auth::{AuthStore, Permission},
    compat::{self, Step, World},
    join::Join,
    restore::{Refusal, Withdrawal},
    status::{AddedStatus, ClusterStatus, Status},
    transport::AuthorityId,
    version::Minor,
};

/// Calls the macro `$define` with the operations that are required, and the same in both traits.
macro_rules! with_operations {
    ($define:ident) => {
        $define! {
            /// Records the first start of members.
            record_starts(members: &[MemberName]) -> ();
            /// Records the bootstrap settings with which a member joins the cluster.
            admit(name: &MemberName, admission: &Admission) -> ();
            /// Starts a member's process. Must fail if the member has lost its data.
            start(name: &MemberName, check: bool) -> ();
            /// Stops a member's process and keeps its data.
            stop(name: &MemberName) -> ();
            /// Starts saving a snapshot from a member.
            snapshot(name: &MemberName, to: Minor) -> ();
            /// Creates a CA for the cluster.
            add_authority(side: Side) -> ();
            /// Makes a CA the signer of new certificates.
            use_authority(side: Side, id: &AuthorityId) -> ();
            /// Removes a CA that is not the signer.
            drop_authority(side: Side, id: &AuthorityId) -> ();
            /// Records whether clients are being drained from a member.
            drain(name: &MemberName, draining: bool) -> ();
            /// Stops a member and deletes it with its data.
            discard(name: &MemberName) -> ();
            /// Records that the cluster has formed.
            record_formed(cluster_id: ClusterId) -> ();
            /// Records the progress of a migration.
            record_join(join: &Join) -> ();
            /// Routes clients to the members in `open`, and away from the members in `closed`.
            serve(open: &[MemberName], closed: &[MemberName]) -> ();
        }
    };
}

macro_rules! declare {
    ($($(#[$doc:meta])* $name:ident($($argument:ident: $Type:ty),*) -> $Output:ty;)*) => {$(
        $(#[$doc])*
        fn $name(&self, $($argument: $Type),*) -> impl Future<Output = Result<$Output, Self::Error>>;
    )*};
}

macro_rules! call_released {
    ($($(#[$doc:meta])* $name:ident($($argument:ident: $Type:ty),*) -> $Output:ty;)*) => {$(
        async fn $name(&self, $($argument: $Type),*) -> Result<$Output, Self::Error> {
            self.0.$name($($argument),*).await
        }
    )*};
}

macro_rules! call_current {
    ($($(#[$doc:meta])* $name:ident($($argument:ident: $Type:ty),*) -> $Output:ty;)*) => {$(
        async fn $name(&self, $($argument: $Type),*) -> Result<$Output, Self::Error> {
            engine::Platform::$name(self, $($argument),*).await
        }
    )*};
}

/// The operations that the reconciler needs from a platform. Each must be safe to repeat after a crash.
pub trait Platform {
    /// The error of an operation. Its message is shown to users.
    type Error: Error + Send + Sync + 'static;

    with_operations!(declare);

    /// Persists `serial`, then allocates the resources of a new member.
    fn reserve(
        &self,
        name: &MemberName,
        serial: u64,
        template: &MemberTemplate,
        admission: Option<&Admission>,
    ) -> impl Future<Output = Result<(), Self::Error>>;
    /// Creates a member on a volume left by a former cluster with this name.
    fn adopt(
        &self,
        name: &MemberName,
        alone: bool,
        transport: &Transport,
    ) -> impl Future<Output = Result<(), Self::Error>>;
    /// Recreates a member from another member template and keeps its data.
    fn recreate(
        &self,
        name: &MemberName,
        template: &MemberTemplate,
    ) -> impl Future<Output = Result<(), Self::Error>>;
    /// Creates or repairs the cluster-wide resources. Returns the parts of the spec that were not applied.
    fn ensure(&self) -> impl Future<Output = Result<Vec<String>, Self::Error>>;
    /// Publishes the status of the cluster.
    fn publish(&self, status: &ClusterStatus) -> impl Future<Output = Result<(), Self::Error>>;
    /// Reads the state of the cluster without changing it.
    fn observe(&self) -> impl Future<Output = Result<Observed, Self::Error>>;
    /// Verifies that the member to be removed or deleted still matches the last observation.
    fn confirm(&self, step: &Step) -> impl Future<Output = Result<(), Self::Error>>;
    /// Returns `spec.tls.rotationWindow`, which overrides the `spread` of the reconciler's policy.
    fn rotation_window(&self) -> Option<Duration> {
        None
    }
    /// Returns the password of a user that has `spec.password`.
    fn user_password(&self, _user: &str) -> Option<Password> {
        None
    }
    /// Withdraws the request behind [`Observed::successor`].
    fn refuse_restore(&self, _refusal: &Refusal) -> impl Future<Output = Result<(), Self::Error>> {
        async { Ok(()) }
    }
    /// Issues certificates to the desired users that exist in etcd.
    fn hand_out(&self, store: &Arc<AuthStore>, world: &World);
    /// Resolves when something has changed since the last observation. Spurious wakeups are allowed.
    fn changed(&self) -> impl Future<Output = ()>;
}

/// Implements the current trait with the released one.
pub(super) struct Adapter<P>(pub P);

impl<P: Platform> Adapter<P> {
    /// Asks the released platform for the password of each user that has `spec.password`.
    pub fn user_passwords(&self, desired: &Desired) -> BTreeMap<String, Password> {
        let users = desired.users.iter().flatten();
        users
            .filter(|(_, permissions)| permissions.iter().any(Permission::is_password_mark))
            .filter_map(|(user, _)| Some((user.clone(), self.0.user_password(user)?)))
            .collect()
    }
}

impl<P: Platform> engine::Platform for Adapter<P> {
    type Error = P::Error;

    with_operations!(call_released);

    async fn reserve(
        &self,
        name: &MemberName,
        serial: u64,
        config: &MemberConfig,
        admission: Option<&Admission>,
    ) -> Result<(), Self::Error> {
        self.0.reserve(name, serial, config, admission).await
    }

    async fn adopt(&self, name: &MemberName, alone: bool, config: &MemberConfig) -> Result<(), Self::Error> {
        self.0.adopt(name, alone, &config.transport).await
    }

    async fn recreate(&self, name: &MemberName, config: &MemberConfig) -> Result<(), Self::Error> {
        self.0.recreate(name, config).await
    }

    async fn ensure(&self) -> Result<Vec<String>, Self::Error> {
        self.0.ensure().await
    }

    /// Drops the added fields, whose changes would publish the same released status again.
    async fn complete_status(&self, _: &quorate_plan::World, status: &mut AddedStatus) {
        *status = AddedStatus::default();
    }

    async fn publish(&self, status: &Status) -> Result<(), Self::Error> {
        self.0.publish(status).await
    }

    async fn observe(&self) -> Result<engine::Observed, Self::Error> {
        let mut observed = engine::Observed::from(&self.0.observe().await?);
        observed.desired.rotation_window = self.0.rotation_window();
        observed.user_passwords = self.user_passwords(&observed.desired);

        // A released platform withdraws such a request itself.
        if let Some(successor) = &mut observed.successor
            && let Some(member) = &mut successor.member
            && matches!(member.blocker, Some(Blocker::RestoreRefused(_)))
        {
            member.blocker = None;
        }
        Ok(observed)
    }

    async fn confirm(&self, step: &quorate_plan::Step) -> Result<(), Self::Error> {
        let Some(step) = compat::step(step) else {
            return Ok(());
        };
        self.0.confirm(&step).await
    }

    async fn withdraw_restore(&self, withdrawal: &Withdrawal) -> Result<(), Self::Error> {
        let Withdrawal::Recovery(refusal) = withdrawal else {
            return Ok(());
        };
        self.0.refuse_restore(refusal).await
    }

    fn distribute_credentials(&self, store: &Arc<AuthStore>, world: &quorate_plan::World) {
        self.0.hand_out(store, &world.into());
    }

    async fn changed(&self) {
        self.0.changed().await;
    }
}

macro_rules! implement_released {
    ($Platform:ty, $ensure:path, $adopt:path, $rotation_window:path, $user_password:path) => {
        impl Platform for $Platform {
            type Error = <Self as engine::Platform>::Error;

            with_operations!(call_current);

            async fn reserve(
                &self,
                name: &MemberName,
                serial: u64,
                template: &MemberTemplate,
                admission: Option<&Admission>,
            ) -> Result<(), Self::Error> {
                let config = compat::member_config(template.clone());
                engine::Platform::reserve(self, name, serial, &config, admission).await
            }

            async fn adopt(
                &self,
                name: &MemberName,
                alone: bool,
                transport: &Transport,
            ) -> Result<(), Self::Error> {
                $adopt(self, name, alone, transport).await
            }

            async fn recreate(
                &self,
                name: &MemberName,
                template: &MemberTemplate,
            ) -> Result<(), Self::Error> {
                engine::Platform::recreate(self, name, &compat::member_config(template.clone())).await
            }

            async fn ensure(&self) -> Result<Vec<String>, Self::Error> {
                $ensure(self).await
            }

            async fn publish(&self, status: &ClusterStatus) -> Result<(), Self::Error> {
                engine::Platform::publish(self, &status.clone().into()).await
            }

            async fn observe(&self) -> Result<Observed, Self::Error> {
                Ok((&engine::Platform::observe(self).await?).into())
            }

            fn rotation_window(&self) -> Option<Duration> {
                $rotation_window(self)
            }

            fn user_password(&self, user: &str) -> Option<Password> {
                $user_password(self, user)
            }

            async fn refuse_restore(&self, refusal: &Refusal) -> Result<(), Self::Error> {
                engine::Platform::withdraw_restore(self, &Withdrawal::Recovery(refusal.clone())).await
            }

            async fn confirm(&self, step: &Step) -> Result<(), Self::Error> {
                engine::Platform::confirm(self, &step.into()).await
            }

            fn hand_out(&self, store: &Arc<AuthStore>, world: &World) {
                engine::Platform::distribute_credentials(self, store, &world.into());
            }

            async fn changed(&self) {
                engine::Platform::changed(self).await;
            }
        }
    };
}
implement_released!(
    ProcessPlatform,
    engine::Platform::ensure,
    adopt_locally,
    quorate_hosts::compat::rotation_window,
    quorate_hosts::compat::user_password
);
implement_released!(
    KubernetesPlatform,
    quorate_kubernetes::compat::ensure,
    quorate_kubernetes::compat::adopt,
    quorate_kubernetes::compat::rotation_window,
    quorate_kubernetes::compat::user_password
);

/// Always fails, because local mode has no orphaned volumes.
async fn adopt_locally(
    _: &ProcessPlatform,
    name: &MemberName,
    _: bool,
    _: &Transport,
) -> Result<(), ProcessError> {
    Err(ProcessError::NoSuchMember(name.clone()))
}
