//! Acts as the administrator of one namespace, with the roles that docs/guides/teams.md gives to a team.

use serde_json::{Value, json};

use super::namespace::TestNamespace;

impl TestNamespace {
    /// Creates the administrator, who from now on applies the manifests. Returns the path of its kubeconfig.
    pub fn become_administrator(&mut self) -> String {
        let must = |line: &str| self.kubectl.must(&Vec::from_iter(line.split(' ')), "");

        let account = format!("{}:administrator", self.kubectl.name());
        must("create serviceaccount administrator");
        for role in ["admin", "quorate-edit"] {
            must(&format!(
                "create rolebinding administrator-{role} --clusterrole={role} --serviceaccount={account}"
            ));
        }

        let mut config: Value =
            serde_json::from_str(&must("config view --minify --flatten -o=json")).unwrap();
        let token = must("create token administrator --duration=6h");
        config["users"][0]["user"] = json!({"token": token.trim()});

        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().display().to_string();
        self.user = Some(file);
        std::fs::write(&path, config.to_string()).unwrap();

        // A role takes effect a moment after it is bound.
        self.kubectl.eventually(&["get", "pods,etcdmembers", "--kubeconfig", &path]);
        path
    }

    /// Returns the flag with which kubectl and `quorate` act as the administrator, if there is one.
    pub(crate) fn user_flag(&self) -> Option<String> {
        self.user.as_ref().map(|file| format!("--kubeconfig={}", file.path().display()))
    }

    pub(crate) fn apply_as_user(&self, manifest: &str) {
        let flag = self.user_flag();
        let mut args = vec!["apply", "--filename", "-"];
        args.extend(flag.as_deref());
        self.kubectl.must(&args, manifest);
    }
}
