//! How Compose reads the files of `deploy/registrator`.

use std::process::Command;

use quorate_test::{tag, tree};
use serde_json::Value;

use crate::outages::docker::output;

const FILES: [&str; 2] = ["deploy/registrator/compose.yaml", "deploy/registrator/compose.proxy.yaml"];

#[test]
fn the_compose_files_use_only_the_substitutions_of_compose_1_29() {
    for file in FILES {
        for rest in tree::read(file).split("${").skip(1) {
            let operator =
                rest.trim_start_matches(|letter: char| letter.is_ascii_uppercase() || letter == '_');
            let is_known = ["}", ":-", ":?"].iter().any(|known| operator.starts_with(known));
            let is_nested = !operator.contains('}');
            assert!(is_known && !is_nested, "{file}: ${{{rest}");
        }
    }
}

#[tag(soak, clients)]
#[test]
fn the_compose_files_use_tls_only_with_credentials() {
    for file in FILES {
        for credentials in [None, Some("/var/lib/quorate-users")] {
            let mut command = Command::new(tree::tool("docker-compose"));
            command.arg("-f").arg(tree::path(file)).args(["config", "--format=json"]);
            command
                .envs([("HOST_IP", "10.9.17.201"), ("DOCKER_GID", "1")])
                .env_remove("CREDENTIALS");
            command.envs(credentials.map(|dir| ("CREDENTIALS", dir)));
            let config: Value = serde_json::from_str(&output(&mut command).unwrap()).unwrap();

            for (variable, name) in
                [("ETCD_CA_CERT_FILE", "ca.crt"), ("ETCD_CERT_FILE", "tls.crt"), ("ETCD_KEY_FILE", "tls.key")]
            {
                let expected = credentials.map(|_| format!("/users/registrator/{name}")).unwrap_or_default();
                assert_eq!(config["services"]["registrator"]["environment"][variable], expected, "{file}");
            }
        }
    }
}
