//! Further cases of [`crate::clients::apisix`].

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{
    clients::{SERVER_ONLY, start},
    etcd::binary,
    guide::Guide,
    pages::Page,
    tag,
    up::Up,
};
use quorate_util::yaml;
use serde_json::Value;

use crate::clients::apisix::{full_config, use_and_restart, user};

#[tag(soak, clients)]
#[test]
fn signed_tokens_survive_a_restart_with_server_only_tls() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let key = up.dir().with_file_name("key.pem");
    fs::write(&key, rcgen::KeyPair::generate().unwrap().serialize_pem()).unwrap();
    let signed_tokens = Guide(Page::read("docs/guides/users.md")).block("auth-token");
    let settings: Value = yaml::from_str(&signed_tokens).unwrap();
    let etcd = settings["spec"]["etcd"]
        .to_string()
        .replace("/token/key.pem", key.to_str().unwrap());
    start(&mut up, &format!("{SERVER_ONLY}, etcd: {etcd}"), &user());
    assert_eq!(use_and_restart(&up).succeed("/v3/kv/range", &full_config())["count"], "1");
}
