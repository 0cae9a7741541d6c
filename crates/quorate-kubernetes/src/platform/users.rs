//! The desired users of a cluster, with their passwords.

use std::collections::BTreeMap;

use quorate_api::EtcdCluster;
use quorate_plan::auth::{Permission, Users};

use super::cluster::KubernetesPlatform;

impl KubernetesPlatform {
    /// Returns the desired users with their password marks, or `None` until all EtcdUsers have been listed.
    pub(super) async fn desired_users(&self, cluster: &EtcdCluster) -> Option<Users> {
        let mut users = self.shared.users.for_cluster(cluster)?;
        let secrets = &self.shared.secrets;
        let admin = self.password.lock().clone().flatten();

        let mut passwords = BTreeMap::new();
        for user in self.shared.users.all.for_cluster(&self.objects.namespace, &self.objects.name) {
            let name = user.name();
            let Some(source) = self.shared.credential_specs.get(&user).password else {
                continue;
            };
            let Some(desired) = users.get_mut(&name) else {
                continue;
            };

            let mut mark = Permission::unknown_password();
            if let Some(admin) = &admin
                && let Ok(own) = secrets.own_password(&user, &source).await
            {
                mark = admin.mark(&name, own.as_ref());
                passwords.extend(own.map(|password| (name, password)));
            }
            desired.push(mark);
        }

        *self.user_passwords.lock() = passwords;
        Some(users)
    }

    /// Returns the UIDs of the EtcdUsers that refer to the cluster, by etcd user name.
    pub(super) fn user_uids(&self) -> BTreeMap<String, String> {
        let users = self.shared.users.all.for_cluster(&self.objects.namespace, &self.objects.name);
        users.iter().map(|user| (user.name(), user.identity.uid.clone())).collect()
    }
}
