//! Opens a backup store from its URL and settings.

use std::{collections::BTreeMap, io, path::Path as File, sync::Arc, time::Duration};

use object_store::{ObjectStore, local::LocalFileSystem, path::Path};
use tokio::{
    sync::{Mutex, oneshot},
    time::timeout,
};

use super::{
    DISK, Store, StoreError,
    cloud::{Cloud, Connector},
};
use crate::format::keys::Identities;

/// How long [`Store::open_async`] waits for a file system.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);

/// A lock for each store, so that a hung file system blocks one thread and not one for each attempt.
static OPENING: Mutex<BTreeMap<String, Arc<Mutex<()>>>> = Mutex::const_new(BTreeMap::new());

/// Returns the environment variables as store settings. [`Store::open`] uses those that `object_store` knows,
/// such as `AWS_ENDPOINT`, `AZURE_STORAGE_ACCOUNT_NAME` and `GOOGLE_APPLICATION_CREDENTIALS`.
pub fn environment() -> Vec<(String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

impl Store {
    /// Opens a store without sending a request. Settings for other kinds of store are ignored.
    ///
    /// Besides the system's CAs, an object store trusts the PEM certificates in the setting `ca.crt`, and for S3
    /// those in the file that `AWS_CA_BUNDLE` names. Opening an object store installs ring as the process-wide
    /// rustls provider, unless the process already has one.
    ///
    /// # Errors
    /// Returns an error if the URL or the settings are invalid.
    pub fn open(url: &str, settings: &[(String, String)]) -> Result<Self, StoreError> {
        let unusable = |reason: String| StoreError::Settings { url: url.to_owned(), reason };
        let (scheme, rest) = match url.split_once("://") {
            Some((scheme, rest)) => (scheme.to_ascii_lowercase(), rest),
            None if url.is_empty() => return Err(StoreError::Unknown(url.to_owned())),
            None => ("file".to_owned(), url),
        };

        if scheme == "file" {
            if let Some(reason) = typing_error(url, rest) {
                return Err(unusable(reason));
            }
            return Self::local(File::new(rest)).map_err(|error| unusable(error.to_string()));
        }

        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if bucket.contains(':') {
            // Leave the URL out of the error, because it may contain a password.
            let reason = "it must not contain credentials or an endpoint; pass them as settings, such as \
                       AWS_SECRET_ACCESS_KEY and AWS_ENDPOINT"
                .into();
            return Err(StoreError::Settings { url: "the URL".into(), reason });
        }

        let cloud = Cloud::from_scheme(&scheme).ok_or_else(|| StoreError::Unknown(url.to_owned()))?;
        let connector = Connector::default();
        let inner = cloud
            .open(url, bucket, settings, &connector)
            .map_err(|error| unusable(error.to_string()))?;
        let prefix = Path::parse(prefix).map_err(|error| unusable(error.to_string()))?;
        Ok(Self {
            bucket: Some(Arc::clone(&inner)),
            connector,
            ..Self::new(inner, prefix, format!("{scheme}://{bucket}/"))
        })
    }

    /// Like [`Self::open`], for a process that also manages members. Opening a directory on a hung network share
    /// blocks, so this happens on a thread that nothing waits for, not even the exit of the process.
    ///
    /// # Errors
    /// Returns an error if the URL or the settings are invalid, or if the file system does not respond.
    pub async fn open_async(url: &str, settings: Vec<(String, String)>) -> Result<Self, StoreError> {
        detached(url, move |url| Self::open(url, &settings)).await
    }

    fn new(inner: Arc<dyn ObjectStore>, prefix: Path, base: String) -> Self {
        Self {
            inner,
            bucket: None,
            connector: Connector::default(),
            prefix,
            base,
            protection: Arc::default(),
            identities: Identities::default(),
        }
    }

    /// Opens a local directory as a store. Keys are absolute paths, so that a backup's key can be parsed even
    /// if the URL points inside the layout.
    fn local(dir: &File) -> io::Result<Self> {
        let absolute = std::path::absolute(dir)?;
        // Keys cannot contain `..`, and the directory may not exist yet, so resolve its closest existing
        // ancestor.
        let resolved = absolute.ancestors().find_map(|ancestor| {
            let rest = absolute.strip_prefix(ancestor).ok()?;
            Some(ancestor.canonicalize().ok()?.join(rest))
        });

        let prefix = Path::from_absolute_path(resolved.unwrap_or(absolute)).map_err(io::Error::other)?;
        let inner = Arc::new(LocalFileSystem::new().with_fsync(true).with_automatic_cleanup(true));
        Ok(Self::new(inner, prefix, DISK.to_owned()))
    }
}

/// Runs `work` with a deadline, on a thread that nothing waits for.
pub(super) async fn detached<T: Send + 'static>(
    url: &str,
    work: impl FnOnce(&str) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, StoreError> {
    let unusable = |reason: String| StoreError::Settings { url: url.to_owned(), reason };
    let task = async {
        let lock = Arc::clone(OPENING.lock().await.entry(url.to_owned()).or_default());
        let guard = lock.lock_owned().await;

        let url = url.to_owned();
        let (sender, receiver) = oneshot::channel();
        std::thread::Builder::new()
            .spawn(move || {
                let _ = sender.send(work(&url));
                drop(guard);
            })
            .map_err(|error| unusable(error.to_string()))?;

        receiver.await.map_err(|error| unusable(error.to_string()))?
    };

    timeout(OPEN_TIMEOUT, task).await.unwrap_or_else(|_| {
        let seconds = OPEN_TIMEOUT.as_secs();
        Err(unusable(format!("its file system did not respond within {seconds} s; check the network share")))
    })
}

/// Explains why `path`, the directory that `url` would name, is almost certainly not what was meant. Without
/// this check, backups would succeed into a new directory below the working directory.
fn typing_error(url: &str, path: &str) -> Option<String> {
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    let name = first.split(':').next().unwrap_or_default().to_ascii_lowercase();
    let is_scheme = name == "file" || Cloud::from_scheme(&name).is_some();
    let has_separator = first.contains(':') || rest.starts_with('/');
    let is_file_url = url != path;

    if is_file_url && !path.starts_with('/') {
        Some("a file URL needs an absolute path and no host, as in file:///mnt/backups".to_owned())
    } else if first == "~" {
        Some("the shell did not expand ~; write the full path".to_owned())
    } else if first.ends_with(':') || (is_scheme && has_separator) {
        Some(format!("it looks like a mistyped URL; start a URL with {name}://, or a directory with ./"))
    } else {
        None
    }
}
