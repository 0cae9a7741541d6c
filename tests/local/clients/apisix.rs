//! The requests that APISIX sends to etcd's JSON gateway. APISIX itself is not run.
//!
//! The requests follow `apisix/cli/etcd.lua` and `apisix/core/config_etcd.lua` in APISIX, and its library
//! lua-resty-etcd.

use std::{
    fs,
    io::{BufRead, BufReader},
    process::Stdio,
};

use quorate_plan::version::Minor;
use quorate_test::{
    clients::{AUTHENTICATION, SERVER_ONLY, start},
    etcd::binary,
    guide::Guide,
    pages::Page,
    tag,
    up::Up,
};
use quorate_util::yaml;
use serde_json::{Value, json};

use super::gateway::{Gateway, encode};

/// Returns the guide's EtcdUser, as a document to append to a cluster's manifest.
pub fn user() -> String {
    format!("---\n{}", Guide::read("other-applications").block("{name: apisix}"))
}

/// The whole configuration, which APISIX reads at startup.
pub fn full_config() -> Value {
    json!({ "key": encode("/apisix"), "range_end": encode("/apisiy") })
}

/// Sends the requests of APISIX's startup and of a change through its Admin API. Then restarts the member,
/// and returns the client with its old token.
pub fn use_and_restart(up: &Up) -> Gateway {
    let mut gateway = Gateway::new(up, "apisix");
    assert_eq!(gateway.succeed("/version", &Value::Null)["etcdserver"], up.binary.version.to_string());
    let (status, body) = gateway.send("/v3/kv/range", &full_config());
    assert!(matches!(status, 400 | 403), "a client that has not logged in got {status}: {body}");

    gateway.log_in();
    gateway.succeed("/v3/kv/put", &json!({ "key": encode("/apisix/routes/"), "value": encode("init_dir") }));
    let loaded = gateway.succeed("/v3/kv/range", &full_config());
    assert_eq!(loaded["kvs"][0]["value"], encode("init_dir"));
    assert_eq!(gateway.send("/v3/kv/put", &json!({ "key": encode("/other") })).0, 403);

    let revision: i64 = loaded["header"]["revision"].as_str().unwrap().parse().unwrap();
    let watch = json!({ "create_request": {
        "key": encode("/apisix/"), "range_end": encode("/apisix0"), "start_revision": revision + 1,
    }});
    let mut watch = gateway.request("/v3/watch", &watch).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
    let mut next =
        || serde_json::from_str::<Value>(&lines.next().unwrap().unwrap()).unwrap()["result"].take();
    let created = next();
    assert!(created["created"] == true && created["canceled"] != true, "{created}");
    let (key, value) = (encode("/apisix/routes/1"), encode(r#"{"uri":"/shop"}"#));
    gateway.succeed("/v3/kv/put", &json!({ "key": key, "value": value, "prev_kv": true }));
    assert_eq!(next()["events"][0]["kv"]["value"], value);
    gateway.succeed("/v3/kv/deleterange", &json!({ "key": key }));
    assert_eq!(next()["events"][0]["type"], "DELETE");
    watch.kill().unwrap();
    watch.wait().unwrap();

    let member = up
        .status()
        .members
        .into_iter()
        .find(|member| member.client_url == gateway.url)
        .unwrap();
    up.succeed(&["restart", &member.name, "--wait"]);
    gateway
}

#[tag(soak)]
#[test]
fn apisix_works_with_a_password_and_needs_a_new_login_after_a_restart() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    start(&mut up, AUTHENTICATION, &user());
    let mut gateway = use_and_restart(&up);
    let (status, body) = gateway.send("/v3/kv/range", &full_config());
    assert!(status == 401 && body.contains("invalid auth token"), "{status}: {body}");
    gateway.log_in();
    assert_eq!(gateway.succeed("/v3/kv/range", &full_config())["count"], "1");
}

#[tag(soak)]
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
