//! Builds the `object_store` clients for S3, Google Cloud Storage and Azure, and explains their errors.

mod transport;

use std::{error::Error, fs, io, sync::Arc, time::Duration};

use hyper::Uri;
use object_store::{
    BackoffConfig, Certificate, ClientConfigKey, ClientOptions, ObjectStore, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey},
    azure::MicrosoftAzureBuilder,
    gcp::GoogleCloudStorageBuilder,
    list::PaginatedListStore,
};

pub(crate) use self::transport::Connector;
use self::transport::{causes, element, is_no_response, root_cause};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// The longest wait for a response, or for the next bytes of its body. The wait for a response includes
/// sending the request, so this allows for a 5 MiB part on a slow link.
const READ_TIMEOUT: Duration = Duration::from_secs(120);
/// The age after which a request is not retried. It exceeds [`READ_TIMEOUT`], so a stalled request is retried.
const RETRY_TIMEOUT: Duration = Duration::from_secs(240);
/// The shortest and the longest pause between retries. The pauses are random, and often near the minimum.
const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(10);
/// With [`MIN_BACKOFF`], a throttled or failing request is retried for at least a minute.
const MAX_RETRIES: usize = 120;
const USER_AGENT: &str = concat!("quorate/", env!("CARGO_PKG_VERSION"));

/// A client of an object store.
pub(crate) trait Bucket: ObjectStore + PaginatedListStore {}

impl<T: ObjectStore + PaginatedListStore> Bucket for T {}

/// The API of an object store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Cloud {
    S3,
    Google,
    Azure,
}

/// Invalid settings. The variants name a setting but omit its value, which may be a secret.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SettingsError {
    #[error("{name} {rule}")]
    Invalid { name: String, rule: &'static str },
    #[error("cannot read the file that {name} names: {source}")]
    Unreadable { name: String, source: std::io::Error },
    #[error("{}", reason(.0))]
    Rejected(#[from] object_store::Error),
}

impl Cloud {
    /// Returns the API that a URL scheme selects.
    pub(crate) fn from_scheme(scheme: &str) -> Option<Self> {
        match scheme {
            "s3" | "s3a" => Some(Self::S3),
            "gs" => Some(Self::Google),
            "az" | "azure" | "abfs" | "abfss" => Some(Self::Azure),
            _ => None,
        }
    }

    /// Creates a client without sending a request. A later setting overrides an earlier one.
    pub(crate) fn open(
        self,
        url: &str,
        bucket: &str,
        settings: &[(String, String)],
        connector: &Connector,
    ) -> Result<Arc<dyn Bucket>, SettingsError> {
        // reqwest panics without a process-wide provider. An error means that there already is one.
        let _ = quorate_etcd::crypto_provider().install_default();

        if bucket.is_empty() {
            return Err(invalid("the bucket or container name", "is missing"));
        }
        if !is_host_part(bucket) {
            return Err(invalid("the bucket or container name", "contains an invalid character"));
        }

        let options = ClientOptions::new()
            .with_config(ClientConfigKey::UserAgent, USER_AGENT)
            .with_connect_timeout(CONNECT_TIMEOUT)
            .with_read_timeout(READ_TIMEOUT)
            // The default limits a whole transfer to 30 s, even if it is making progress.
            .with_timeout_disabled();
        let options = self
            .authorities(settings)?
            .into_iter()
            .fold(options, ClientOptions::with_root_certificate);

        // Building fails on a system without CAs, where plain HTTP and the configured CAs must still work.
        self.build(url, bucket, settings, options.clone(), connector).or_else(|_| {
            self.build(url, bucket, settings, options.with_no_system_certificates(true), connector)
        })
    }

    fn build(
        self,
        url: &str,
        bucket: &str,
        settings: &[(String, String)],
        options: ClientOptions,
        connector: &Connector,
    ) -> Result<Arc<dyn Bucket>, SettingsError> {
        let backoff = BackoffConfig { init_backoff: MIN_BACKOFF, max_backoff: MAX_BACKOFF, base: 3.0 };
        let retry = RetryConfig { backoff, max_retries: MAX_RETRIES, retry_timeout: RETRY_TIMEOUT };

        // object_store's builders have the same methods but no common trait.
        macro_rules! build {
            ($builder:ty, $prefix:literal) => {{
                let mut builder = <$builder>::new()
                    .with_url(url)
                    .with_client_options(options)
                    .with_retry(retry)
                    .with_http_connector(connector.clone());
                for (name, value) in settings.iter().filter(|(name, _)| name.starts_with($prefix)) {
                    if let Ok(key) = name.to_ascii_lowercase().parse() {
                        check(name, value)?;
                        builder = builder.with_config(key, value);
                    }
                }
                builder
            }};
        }

        Ok(match self {
            Self::S3 => Arc::new(with_bucket_in_host(build!(AmazonS3Builder, "AWS_"), bucket)?.build()?),
            Self::Google => Arc::new(build!(GoogleCloudStorageBuilder, "GOOGLE_").build()?),
            Self::Azure => {
                // object_store reads this one from the environment itself.
                for (name, value) in settings {
                    if name == "AZURITE_BLOB_STORAGE_URL" {
                        check(name, value)?;
                    }
                }
                Arc::new(build!(MicrosoftAzureBuilder, "AZURE_").build()?)
            }
        })
    }

    /// Returns the CAs to trust in addition to the system's.
    fn authorities(self, settings: &[(String, String)]) -> Result<Vec<Certificate>, SettingsError> {
        let mut certificates = Vec::new();
        for (name, value) in settings.iter().filter(|(_, value)| !value.is_empty()) {
            let pem = match name.as_str() {
                "ca.crt" => value.clone().into_bytes(),
                "AWS_CA_BUNDLE" if self == Self::S3 => fs::read(value)
                    .map_err(|source| SettingsError::Unreadable { name: name.clone(), source })?,
                _ => continue,
            };

            match Certificate::from_pem_bundle(&pem) {
                Ok(bundle) if !bundle.is_empty() => certificates.extend(bundle),
                _ => return Err(invalid(name, "must provide CA certificates in PEM format")),
            }
        }

        Ok(certificates)
    }
}

/// Adds the bucket to a custom endpoint for virtual-hosted-style requests. `object_store` assumes that such an
/// endpoint already names the bucket, and would otherwise send requests without one.
fn with_bucket_in_host(builder: AmazonS3Builder, bucket: &str) -> Result<AmazonS3Builder, SettingsError> {
    use AmazonS3ConfigKey as Key;

    let style = builder.get_config_value(&Key::VirtualHostedStyleRequest).unwrap_or_default();
    let is_virtual = ["1", "true", "on", "yes", "y"].contains(&style.to_ascii_lowercase().as_str());
    if !is_virtual {
        return Ok(builder);
    }

    let endpoint = [Key::S3Endpoint, Key::Endpoint]
        .iter()
        .find_map(|key| builder.get_config_value(key));
    let Some(mut url) = endpoint.and_then(|text| reqwest::Url::parse(&text).ok()) else {
        return Ok(builder);
    };

    let names_bucket = url
        .domain()
        .is_some_and(|host| format!("{host}.").starts_with(&format!("{bucket}.")));
    if url.path() == "/" && !names_bucket {
        let rule = "needs an endpoint with a host name, to which the bucket name can be prepended";
        let error = || invalid("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", rule);

        let host = url.domain().ok_or_else(error)?;
        url.set_host(Some(&format!("{bucket}.{host}"))).map_err(|_| error())?;
    }

    Ok(builder.with_config(Key::S3Endpoint, url.as_str().trim_end_matches('/')))
}

/// Rejects a value that `object_store` accepts at first, and panics on when it builds a request.
fn check(name: &str, value: &str) -> Result<(), SettingsError> {
    let upper = name.to_ascii_uppercase();
    let has_suffix = |suffixes: &[&str]| suffixes.iter().any(|suffix| upper.ends_with(suffix));
    let is_multiline = has_suffix(&["_SERVICE_ACCOUNT_KEY", "_CA_CERTIFICATE"]);
    let names_url = has_suffix(&["_ENDPOINT", "_URL", "_URL_S3", "_URL_STS", "_FULL_URI", "_AUTHORITY_HOST"])
        && !has_suffix(&["_USE_FABRIC_ENDPOINT"]);

    let rule = if value.contains(char::is_control) && !is_multiline {
        "must not contain a line break or another control character"
    } else if names_url && !is_url(value) {
        "must be a URL that starts with https:// or http://"
    } else if has_suffix(&["_REGION", "_ACCOUNT_NAME"]) && !is_host_part(value) {
        "contains a character that is invalid in a host name"
    } else if has_suffix(&["_RELATIVE_URI"]) && !is_url_path(value) {
        "must be a URL path that starts with /"
    } else if has_suffix(&["_TIMEOUT", "_INTERVAL"]) && value.matches(char::is_numeric).count() > 10 {
        // Ten digits cannot overflow a deadline, whatever the unit is.
        "is too long a duration"
    } else if has_suffix(&["_MAX_FRAME_SIZE"]) && !is_frame_size(value) {
        "must be between 16384 and 16777215"
    } else {
        return Ok(());
    };

    Err(invalid(name, rule))
}

/// Returns whether `text` is an HTTP URL for both of the parsers that a request passes through.
fn is_url(text: &str) -> bool {
    text.parse::<Uri>()
        .is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
        && reqwest::Url::parse(text).is_ok()
}

fn is_url_path(value: &str) -> bool {
    value.starts_with('/') && is_url(&format!("http://host{value}"))
}

fn is_frame_size(value: &str) -> bool {
    value.parse().is_ok_and(|size: u32| (1 << 14..1 << 24).contains(&size))
}

fn is_host_part(text: &str) -> bool {
    is_url(&format!("https://a.{text}.invalid/{text}"))
}

fn invalid(name: &str, rule: &'static str) -> SettingsError {
    SettingsError::Invalid { name: name.to_owned(), rule }
}

/// Returns whether a read failed because the object is in an archive tier of S3 or Azure.
pub(crate) fn is_archived(error: &object_store::Error) -> bool {
    has_code(error, &["InvalidObjectState", "BlobArchived", "BlobBeingRehydrated"])
}

/// Returns whether a write failed because the disk or the quota of the store is used up.
pub(crate) fn is_full(error: &(dyn Error + 'static)) -> bool {
    let codes =
        ["QuotaExceeded", "InsufficientStorage", "XMinioStorageFull", "XMinioAdminBucketQuotaExceeded"];
    let is_disk_full = causes(error)
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| matches!(cause.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded));

    is_disk_full || has_code(error, &codes)
}

/// Returns whether the store's XML response has one of these error codes.
fn has_code(error: &(dyn Error + 'static), codes: &[&str]) -> bool {
    element(&root_cause(error), "Code").is_some_and(|(_, code, _)| codes.contains(&code.trim()))
}

/// Returns the root cause of a store error, followed by advice where there is any.
pub(crate) fn reason(error: &object_store::Error) -> String {
    let output = root_cause(error);

    // Stores return XML errors, in which only the code and the message are useful to a reader.
    let part = |name| element(&output, name).map(|(_, text, _)| text.trim());
    let message = match (part("Code"), part("Message")) {
        (Some(code), Some(message)) => format!("{message} ({code})"),
        _ => output.clone(),
    };

    let hint = hint(error, &output);
    format!("{message}{hint}")
}

/// Returns the advice for an error whose root cause reads `output`, or an empty string.
fn hint(error: &object_store::Error, output: &str) -> &'static str {
    use object_store::Error as E;

    // A listing reports a missing bucket as a generic error.
    let is_not_found = matches!(error, E::NotFound { .. })
        || ["NoSuchBucket", "ContainerNotFound"].iter().any(|code| output.contains(code));

    // The HTTP client and rustls expose their causes only as text.
    if is_archived(error) {
        "; restore the object from the archive tier with the store's own tools"
    } else if matches!(error, E::PermissionDenied { .. } | E::Unauthenticated { .. }) {
        "; check the backup store's credentials and their permissions"
    } else if is_not_found {
        "; check the URL, and that the bucket, container or directory exists"
    } else if output.contains("x-amz-checksum-") || output.contains("Content-MD5") {
        "; a bucket with Object Lock needs the setting AWS_CHECKSUM_ALGORITHM=sha256"
    } else if output.contains("unknown variant `") || output.contains("missing field `private_key`") {
        "; use the key of a service account, or the identity of a machine or Pod in Google Cloud, because \
         Workload Identity Federation and impersonation files are not supported"
    } else if output.contains("URL scheme is not allowed") {
        "; plain HTTP would expose the credentials and the data; use https, or set AWS_ALLOW_HTTP, \
         AZURE_ALLOW_HTTP or GOOGLE_ALLOW_HTTP to true"
    } else if output.contains("UnknownIssuer") {
        "; add the backup store's CA to its Secret as ca.crt, or set SSL_CERT_FILE in the environment"
    } else if output.contains("CaUsedAsEndEntity") {
        "; the backup store presents a CA certificate as its own; give it a certificate with CA:FALSE"
    } else if is_no_response(error) {
        "; check the endpoint, the network and any proxy"
    } else {
        ""
    }
}
