//! Reads the keys of a cluster from etcd, or from the saved output of `etcdctl --write-out=json`.

use std::path::Path;

use etcd_client::{Client, GetOptions, KeyValue};
use k8s_openapi::ByteString;
use serde::Deserialize;

use crate::load::{connect_with, endpoints};

/// A key with its value and metadata.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub struct Key {
    key: ByteString,
    #[serde(default)]
    value: ByteString,
    create_revision: i64,
    mod_revision: i64,
    version: i64,
    #[serde(default)]
    lease: i64,
}

impl From<&KeyValue> for Key {
    fn from(kv: &KeyValue) -> Self {
        Self {
            key: ByteString(kv.key().to_vec()),
            value: ByteString(kv.value().to_vec()),
            create_revision: kv.create_revision(),
            mod_revision: kv.mod_revision(),
            version: kv.version(),
            lease: kv.lease(),
        }
    }
}

/// Reads the keys from the saved output of `etcdctl get`.
pub fn written(file: &Path) -> Vec<Key> {
    parse(&std::fs::read_to_string(file).unwrap())
}

/// Parses the output of `etcdctl get`.
pub fn parse(output: &str) -> Vec<Key> {
    #[derive(Deserialize)]
    struct GetResponse {
        kvs: Vec<Key>,
    }

    let response: GetResponse = serde_json::from_str(output).unwrap();
    response.kvs
}

/// Connects to the first ready member of a cluster directory, with the directory's client certificate.
pub async fn client(dir: &Path) -> Client {
    let url = endpoints(dir).into_iter().next().expect("a member is ready");
    connect_with(&url, &dir.join("tls")).await.expect("the member is reachable")
}

/// Returns all keys.
pub async fn all(client: &mut Client) -> Vec<Key> {
    let response = client.get("", Some(GetOptions::new().with_prefix())).await.unwrap();
    response.kvs().iter().map(Key::from).collect()
}
