//! The etcd clients of the scenario. Each request opens a new connection, so that it logs in again.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use etcd_client::{Client, ConnectOptions, Error, GetOptions, GetResponse};
use quorate_etcd::tls_config;
use quorate_pki::SecretKey;

use crate::{SECONDS, in_process::runtime, load::channel_to};

/// The error of a request that timed out.
pub const NO_RESPONSE: &str = "no answer";

/// The contents of credential files or of a Secret, by name.
pub type Files = BTreeMap<String, String>;
/// Keys and their values.
pub type Keys = BTreeMap<String, String>;

/// Where a client reaches a member.
pub struct Endpoint {
    pub url: String,
    /// The name to verify in the member's certificate, if it is not the host in the URL.
    pub server_name: Option<String>,
}

/// What a member knows.
#[derive(Debug, PartialEq, Eq)]
pub struct Contents {
    pub cluster_id: String,
    pub members: BTreeSet<String>,
    pub keys: Keys,
}

/// How a client identifies itself.
#[derive(Clone)]
pub enum Login {
    None,
    Password {
        user: String,
        password: String,
    },
    /// TLS with a CA, and with the client's certificate and key if it has them.
    Tls {
        ca: String,
        own: Option<(String, SecretKey)>,
        /// The user name and the password, if the client logs in.
        user: Option<(String, String)>,
    },
}

impl Login {
    pub fn password(files: &Files) -> Result<Self, String> {
        Ok(Self::Password { user: file(files, "username")?, password: file(files, "password")? })
    }

    pub fn certificate(files: &Files) -> Result<Self, String> {
        let key_pair = (file(files, "tls.crt")?, SecretKey::new(file(files, "tls.key")?));
        Ok(Self::Tls { ca: file(files, "ca.crt")?, own: Some(key_pair), user: None })
    }

    /// Returns the login of a user that has `spec.password`, under TLS.
    pub fn certificate_and_password(files: &Files) -> Result<Self, String> {
        let key_pair = (file(files, "tls.crt")?, SecretKey::new(file(files, "tls.key")?));
        let user = (file(files, "username")?, file(files, "password")?);
        Ok(Self::Tls { ca: file(files, "ca.crt")?, own: Some(key_pair), user: Some(user) })
    }

    /// Returns a client of the same cluster that has no credentials.
    pub fn anonymous(&self) -> Self {
        match self {
            Self::Tls { ca, .. } => Self::Tls { ca: ca.clone(), own: None, user: None },
            _ => Self::None,
        }
    }

    pub fn put(&self, endpoint: &Endpoint, key: &str, value: &str) -> Result<(), String> {
        self.call(endpoint, async |client| client.put(key, value, None).await.map(drop))
    }

    pub fn get(&self, endpoint: &Endpoint, prefix: &str) -> Result<Keys, String> {
        self.call(endpoint, async |client| Ok(keys(&range(client, prefix).await?)))
    }

    pub fn contents(&self, endpoint: &Endpoint, prefix: &str) -> Result<Contents, String> {
        self.call(endpoint, async |client| {
            // The read is linearizable, so the member list that follows it is up to date too.
            let found = range(client, prefix).await?;
            let list = client.member_list().await?;
            Ok(Contents {
                cluster_id: format!("{:x}", found.header().unwrap().cluster_id()),
                members: list.members().iter().map(|member| member.name().to_owned()).collect(),
                keys: keys(&found),
            })
        })
    }

    pub(super) fn call<T>(
        &self,
        endpoint: &Endpoint,
        request: impl AsyncFnOnce(&mut Client) -> Result<T, Error>,
    ) -> Result<T, String> {
        runtime().block_on(async {
            let response = async { request(&mut self.connect(endpoint).await?).await };
            let response = tokio::time::timeout(SECONDS(10), response).await.map_err(|_| NO_RESPONSE)?;
            response.map_err(|error| error.to_string())
        })
    }

    pub(super) async fn connect(&self, Endpoint { url, server_name }: &Endpoint) -> Result<Client, Error> {
        match self {
            Self::None => Client::connect([url], None).await,
            Self::Password { user, password } => {
                Client::connect([url], Some(ConnectOptions::new().with_user(user, password))).await
            }
            Self::Tls { ca, own, user } => {
                let config =
                    tls_config(ca, own.as_ref().map(|(certificate, key)| (certificate.as_str(), key)));
                let name = server_name.clone().map(|name| name.try_into().unwrap());
                let options = user
                    .as_ref()
                    .map(|(user, password)| ConnectOptions::new().with_user(user, password));

                let channel = channel_to(url, config.unwrap(), name).expect("the URL is valid");
                Client::from_channel(channel, options).await
            }
        }
    }
}

/// Reads the files of some directories below `root`. The administrator's `client.*` are returned as `tls.*`.
pub fn read_files(root: &Path, dirs: &[&str]) -> Files {
    let entries = dirs.iter().flat_map(|dir| fs::read_dir(root.join(dir))).flatten().flatten();
    entries
        .filter_map(|entry| {
            let name = entry.file_name().to_str()?.replace("client.", "tls.");
            let contents = fs::read_to_string(entry.path()).ok()?;
            Some((name, contents))
        })
        .collect()
}

pub(super) fn file(files: &Files, name: &str) -> Result<String, String> {
    files
        .get(name)
        .cloned()
        .ok_or_else(|| format!("{name} is not among {:?}", files.keys()))
}

async fn range(client: &mut Client, prefix: &str) -> Result<GetResponse, Error> {
    client.get(prefix, Some(GetOptions::new().with_prefix())).await
}

fn keys(response: &GetResponse) -> Keys {
    response
        .kvs()
        .iter()
        .map(|kv| (kv.key_str().unwrap().into(), kv.value_str().unwrap().into()))
        .collect()
}
