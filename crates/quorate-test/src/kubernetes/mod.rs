//! Clusters, clients and nodes on a real Kubernetes.

mod administrator;
pub mod clients;
pub mod disruption;
pub mod machines;
pub mod namespace;
pub mod operator;
pub mod pools;
pub mod pressure;
pub mod reader;

pub const PVC: &str = "
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
";

/// The settings of an unreachable store. The Secret has access keys so that the S3 client does not query an
/// instance metadata service for credentials.
pub const UNREACHABLE_STORE: &str = "
apiVersion: v1
kind: Secret
metadata: {name: away}
stringData:
  AWS_ENDPOINT: http://127.0.0.1:1
  AWS_ALLOW_HTTP: 'true'
  AWS_REGION: us-east-1
  AWS_ACCESS_KEY_ID: test
  AWS_SECRET_ACCESS_KEY: a-secret-key
";
