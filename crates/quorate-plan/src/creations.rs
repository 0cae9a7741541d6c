//! Gives a user that is deleted and created again a new password.
//!
//! A generated password is derived from the admin password, the user's name and its *generation*, which counts the earlier
//! users of that name. The generation is stored twice, and the higher one counts:
//!
//! * An empty role in etcd travels with the data into a restored or adopted cluster. It outlives the user.
//! * The [cluster's record](crate::ConfigurationRecord::password_generations) survives a restore of older data.
//!
//! The role also names the cluster and the EtcdUser that hold the generation. This reveals a user that was replaced
//! between two observations, and tells a deleted user from one that a new cluster has not been given yet.

use std::collections::BTreeMap;

use crate::{
    auth::{AuthChange, AuthStore, Users, password_marks, role_of},
    world::World,
};

/// The role is named `quorate::creation:USER:GENERATION:CLUSTER:RESOURCE`.
const ROLE_PREFIX: &str = "quorate::creation:";
/// The number of names above which the cluster's record drops those of deleted users, whose roles remain.
const MAX_RECORDED: usize = 1000;

/// One creation of a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Creation<'s> {
    generation: u32,
    /// `None` while the user is deleted.
    holder: Option<Holder<'s>>,
}

/// The beginnings of the UIDs of a cluster and an EtcdUser. Only Kubernetes has the second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Holder<'s> {
    cluster: &'s str,
    resource: &'s str,
}

impl<'s> Holder<'s> {
    fn new(cluster_uid: &'s str, user_uid: &'s str) -> Self {
        let shorten = |uid: &'s str| uid.get(..8).unwrap_or(uid);
        Self { cluster: shorten(cluster_uid), resource: shorten(user_uid) }
    }
}

impl<'s> Creation<'s> {
    /// Parses the name of a role, and returns the user too.
    fn from_role(role: &'s str) -> Option<(&'s str, Self)> {
        let mut parts = role.strip_prefix(ROLE_PREFIX)?.split(':');
        let user = parts.next()?;
        let generation = parts.next()?.parse().ok()?;
        let holder = Holder { cluster: parts.next()?, resource: parts.next()? };
        let holder = (!holder.cluster.is_empty()).then_some(holder);
        Some((user, Self { generation, holder }))
    }

    fn role(self, user: &str) -> String {
        let Holder { cluster, resource } = self.holder.unwrap_or(Holder::new("", ""));
        format!("{ROLE_PREFIX}{user}:{}:{cluster}:{resource}", self.generation)
    }

    /// Returns whether the cluster has deleted or replaced this creation. `current` holds the name now.
    fn has_ended(self, cluster_uid: &str, current: Option<Holder<'_>>) -> bool {
        let cluster = Holder::new(cluster_uid, "").cluster;
        self.holder.is_some_and(|holder| holder.cluster == cluster) && self.holder != current
    }
}

/// Returns the creations that etcd has on record for a user. There are several only after an interrupted update.
fn stored<'s>(store: &'s AuthStore, user: &str) -> impl Iterator<Item = Creation<'s>> {
    let roles = store.roles.range(format!("{ROLE_PREFIX}{user}:")..);
    roles.map_while(move |(role, _)| match Creation::from_role(role) {
        Some((name, creation)) if name == user => Some(creation),
        _ => None,
    })
}

/// Returns the generation of the password that a user has in etcd, or gets when it is added.
pub fn generation(store: &AuthStore, user: &str) -> u32 {
    stored(store, user)
        .map(|creation| creation.generation)
        .max()
        .unwrap_or_default()
}

/// Returns whether the user in etcd belongs to an earlier EtcdUser of the same name.
pub fn is_predecessor(store: &AuthStore, user: &str, cluster_uid: &str, user_uid: &str) -> bool {
    let current = Some(Holder::new(cluster_uid, user_uid));
    stored(store, user).any(|creation| creation.has_ended(cluster_uid, current))
}

/// Returns the creation that etcd should have on record, for each user that has or had a password.
fn desired<'w>(world: &'w World, store: &'w AuthStore, users: &'w Users) -> BTreeMap<&'w str, Creation<'w>> {
    let on_record = store.roles.keys().filter_map(|role| Some(Creation::from_role(role)?.0));
    let with_password = users
        .iter()
        .filter(|(_, desired)| store.password_role.is_some() || !password_marks(desired).is_empty())
        .map(|(user, _)| user.as_str());

    let mut desired = BTreeMap::new();
    for user in on_record.chain(with_password) {
        let uid = world.desired.user_uids.get(user).map_or("", String::as_str);
        let holder = users.contains_key(user).then(|| Holder::new(&world.uid, uid));

        let recorded = world.configurations.password_generations.get(user).copied();
        let in_etcd = stored(store, user).map(|creation| {
            creation
                .generation
                .saturating_add(creation.has_ended(&world.uid, holder).into())
        });
        let generation = in_etcd.chain(recorded).max().unwrap_or_default();

        desired.insert(user, Creation { generation, holder });
    }
    desired
}

/// Returns the changes that bring the roles up to date. A generation changes only while its user does not exist, so it
/// always describes the password of an existing user.
pub(crate) fn changes(world: &World, store: &AuthStore, users: &Users) -> Vec<AuthChange> {
    let mut changes = Vec::new();
    for (user, desired) in desired(world, store, users) {
        let is_managed = store.users.contains_key(user) && store.roles.contains_key(&role_of(user));
        if is_managed && desired.generation != generation(store, user) {
            changes.push(AuthChange::UserDelete(user.into()));
        }

        if !stored(store, user).any(|creation| creation == desired) {
            changes.push(AuthChange::RoleAdd(desired.role(user)));
        }
        for outdated in stored(store, user).filter(|creation| *creation != desired) {
            changes.push(AuthChange::RoleDelete(outdated.role(user)));
        }
    }
    changes
}

/// Returns the generations that the cluster's record should have.
pub(crate) fn next_record(world: &World) -> BTreeMap<String, u32> {
    let mut record = world.configurations.password_generations.clone();
    let Some((store, users)) = world.auth.as_deref().zip(world.desired.users.as_ref()) else {
        return record;
    };

    for (user, creation) in desired(world, store, users) {
        if creation.generation > 0 {
            record.insert(user.to_owned(), creation.generation);
        }
    }
    if record.len() > MAX_RECORDED {
        record.retain(|user, _| users.contains_key(user));
    }
    record
}

/// Returns whether a desired user still has the password of an earlier generation, which must not be published.
pub fn has_outdated_password(world: &World) -> bool {
    let Some((store, users)) = world.auth.as_deref().zip(world.desired.users.as_ref()) else {
        return false;
    };

    desired(world, store, users)
        .into_iter()
        .any(|(user, desired)| desired.holder.is_some() && desired.generation != generation(store, user))
}
