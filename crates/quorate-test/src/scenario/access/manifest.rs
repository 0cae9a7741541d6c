//! Writes a [`Spec`] as the manifest of the cluster `demo`.

use std::collections::BTreeMap;

use serde_json::json;

use super::{
    Site,
    actions::{PasswordSource, Spec, Tls, User},
};

pub struct Manifest {
    /// The fields of the spec except `size` and `version`, each on one line.
    pub fields: Vec<String>,
    /// The YAML document of each EtcdUser, by name.
    pub users: BTreeMap<&'static str, String>,
}

impl Manifest {
    /// `recipient` is the public key for backups. Manifests whose `edition` differs by one have different specs.
    pub(super) fn new(site: &impl Site, spec: &Spec, recipient: &str, edition: usize) -> Self {
        let client = match spec.tls {
            Tls::Mutual => json!({"mode": "Managed"}),
            Tls::ServerOnly => json!({"mode": "Managed", "serverOnly": true}),
            Tls::Off => json!({"mode": "Disabled"}),
        };
        // A new EtcdUser or password need not raise the cluster's generation, which alone tells a green status from one
        // that predates the change. Another window raises it, and restarts no member.
        let window = format!("{}s", 2 + edition % 2);

        let mut fields = vec![
            format!("tls: {}", json!({"client": client, "rotationWindow": window})),
            format!("auth: {{mode: {}}}", if spec.auth { "Enabled" } else { "Disabled" }),
            // By default, each of the many logins would cost 100 ms of CPU time.
            "etcd: {extraArgs: {bcrypt-cost: '4'}}".to_owned(),
        ];
        if spec.backs_up_credentials {
            let encryption = json!({"recipients": [recipient], "includeCredentials": true});
            let backup =
                json!({"store": site.scheduled_store(), "schedule": "0 0 29 2 *", "encryption": encryption});
            fields.push(format!("backup: {backup}"));
        }

        let users = spec.users.iter().map(|(&name, user)| (name, user_document(site, name, user)));
        Self { fields, users: users.collect() }
    }

    pub fn user_documents(&self) -> String {
        self.users.values().map(String::as_str).collect()
    }
}

fn user_document(site: &impl Site, name: &str, user: &User) -> String {
    let may = if user.access.may_write() { "ReadWrite" } else { "Read" };
    let access = Vec::from_iter(
        user.access
            .prefixes()
            .iter()
            .map(|prefix| json!({"prefix": prefix, "may": may})),
    );

    let mut spec = json!({"cluster": "demo", "access": access});
    match user.password {
        PasswordSource::Unset => {}
        PasswordSource::Generated => spec["password"] = json!({}),
        PasswordSource::Own(text) => spec["password"] = site.store_password(text),
    }

    format!(
        "---\napiVersion: quorate.dev/v1alpha1\nkind: EtcdUser\nmetadata: {{name: {name}}}\nspec: {spec}\n"
    )
}
