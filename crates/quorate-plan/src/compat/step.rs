//! The released shape of [`crate::Step`].

use crate::{
    Admission, ClusterId, MemberConfig, MemberId, MemberName, MemberTemplate, Side, Transport,
    auth::AuthChange, join::Join, transport::AuthorityId, version::Minor,
};

/// Converts the template of a released step, which has no Pod settings.
pub fn member_config(template: MemberTemplate) -> MemberConfig {
    MemberConfig { template, pod: None }
}

/// Defines the copy and its conversions, from the variants that are the same in both enums.
macro_rules! steps {
    (
        members { $($Member:ident { name: MemberName $(, $extra:ident: $Extra:ty)* },)* }
        others { $($Other:ident $({ $($field:ident: $Field:ty),* })? $(($value:ident: $Value:ty))?,)* }
    ) => {
        /// A single effect on the platform or on etcd.
        #[derive(Debug, Clone, PartialEq, Eq)]
        #[expect(missing_docs, reason = "the current type documents the variants")]
        pub enum Step {
            Reserve { name: MemberName, serial: u64, recipe: Box<MemberTemplate>, admission: Option<Admission> },
            Recreate { name: MemberName, recipe: Box<MemberTemplate> },
            $($Member { name: MemberName $(, $extra: $Extra)* },)*
            $($Other $({ $($field: $Field),* })? $(($Value))?,)*
        }

        /// Returns the released form of a step, or `None` for a step that was added later.
        pub fn step(step: &crate::Step) -> Option<Step> {
            Some(match step.clone() {
                crate::Step::Reserve { name, serial, config, admission, .. } => {
                    Step::Reserve { name, serial, recipe: Box::new(config.template), admission }
                }
                crate::Step::Recreate { name, config } => Step::Recreate { name, recipe: Box::new(config.template) },
                $(crate::Step::$Member { name $(, $extra)* } => Step::$Member { name $(, $extra)* },)*
                $(crate::Step::$Other $({ $($field),* })? $(($value))? => Step::$Other $({ $($field),* })? $(($value))?,)*
                _ => return None,
            })
        }

        impl From<&Step> for crate::Step {
            fn from(step: &Step) -> Self {
                match step.clone() {
                    Step::Reserve { name, serial, recipe, admission } => {
                        let config = Box::new(member_config(*recipe));
                        Self::Reserve { name, serial, config, admission, predecessor: None }
                    }
                    Step::Recreate { name, recipe } => Self::Recreate { name, config: Box::new(member_config(*recipe)) },
                    $(Step::$Member { name $(, $extra)* } => Self::$Member { name $(, $extra)* },)*
                    $(Step::$Other $({ $($field),* })? $(($value))? => Self::$Other $({ $($field),* })? $(($value))?,)*
                }
            }
        }

        impl Step {
            /// Returns a short, stable name for metric labels and log fields.
            pub fn kind(&self) -> &'static str {
                crate::Step::from(self).kind()
            }

            /// Returns the name of the affected member, or an empty string if the step affects the whole cluster.
            pub fn member(&self) -> &str {
                match self {
                    Step::Reserve { name, .. } | Step::Recreate { name, .. } | Step::MoveLeader { to_name: name, .. } => &name.0,
                    $(Step::$Member { name, .. } => &name.0,)*
                    Step::Remove { name, .. } | Step::Retire { name, .. } => name,
                    _ => "",
                }
            }
        }
    };
}

steps! {
    members {
        Adopt { name: MemberName, alone: bool, transport: Transport },
        Admit { name: MemberName, admission: Admission },
        Start { name: MemberName, check: bool },
        AddLearner { name: MemberName, peer_url: String },
        Promote { name: MemberName, id: MemberId },
        Drain { name: MemberName },
        Undrain { name: MemberName },
        Stop { name: MemberName },
        Snapshot { name: MemberName, to: Minor },
        UpdatePeerUrl { name: MemberName, id: MemberId, peer_url: String },
        Defragment { name: MemberName },
        Discard { name: MemberName },
    }
    others {
        RecordFormed { cluster_id: ClusterId },
        MoveLeader { from: MemberId, to: MemberId, to_name: MemberName },
        Remove { id: MemberId, name: String },
        EnableDowngrade { to: Minor },
        CancelDowngrade,
        AdvanceLog,
        AddAuthority { side: Side },
        UseAuthority { side: Side, id: AuthorityId },
        DropAuthority { side: Side, id: AuthorityId },
        Compact { revision: i64 },
        DisarmNospace,
        Auth(change: AuthChange),
        RecordJoin(join: Box<Join>),
        Retire { id: MemberId, name: String },
        ReleaseClaim,
    }
}
