//! Access to the keys of an EtcdCluster from a workstation. Members are reached by port forwarding, and a past state is
//! read by a Pod that has the backup store's Secret or PVC.

use std::{cell::RefCell, io, os::unix::ffi::OsStringExt, path::PathBuf, time::Duration};

use futures::{StreamExt, stream};
use kube::ResourceExt;
use quorate_api::{BackupStore, validate};
use quorate_backup::pod::VOLUME;
use quorate_keys::transfer::{self, Failed, Message, Token};
use quorate_kubernetes::{
    admin::{self, Forwarder, Server, StorePod, backup_policy},
    controllers::backup::PodProgress,
    render::StoreTask,
};
use quorate_plan::{EtcdOptions, maintenance::quota};
use serde_json::Value;
use tokio::{
    io::DuplexStream,
    sync::Mutex,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use super::store::failure;
use crate::cli::{
    ClusterArgs, Target,
    commands::{
        backup::identity::check_for_pod,
        keys::{
            access::{Cluster, KeyAccess},
            pod::{CONNECT_TIMEOUT, PORT},
            stored::{Messages, Query},
        },
    },
    ui::{
        exit::{self, CommandError},
        progress::Progress,
    },
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a Pod may be silent. It sends a message every few seconds.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(120);

/// The [`KeyAccess`] for an EtcdCluster.
pub(crate) struct KubernetesKeys<'s> {
    server: &'s Server,
    target: &'s Target,
    cluster: admin::Cluster,
    forwarder: Forwarder,
    listeners: RefCell<JoinSet<()>>,
    pods: Mutex<Vec<StorePod<'s>>>,
}

impl<'s> KubernetesKeys<'s> {
    pub(crate) async fn open(
        server: &'s Server,
        cluster_args: &'s ClusterArgs,
    ) -> Result<Self, CommandError> {
        let cluster = server.cluster(cluster_args.cluster.as_deref()).await?;
        let forwarder = Forwarder::new(server);
        Ok(Self {
            server,
            target: &cluster_args.target,
            cluster,
            forwarder,
            listeners: RefCell::default(),
            pods: Mutex::default(),
        })
    }

    fn restore_command(&self) -> Result<Vec<Vec<u8>>, CommandError> {
        let mut words = Vec::new();
        if self.target.is_plugin {
            words.push("kubectl".into());
        }
        let name = self.cluster.name_any();
        words.extend(["quorate", "restore", &name, "-n", &self.server.namespace].map(Vec::from));

        if let Some(context) = &self.target.context {
            words.push(format!("--context={context}").into_bytes());
        }
        if let Some(file) = &self.target.kubeconfig {
            words.extend(["--kubeconfig".into(), std::path::absolute(file)?.into_os_string().into_vec()]);
        }
        Ok(words)
    }

    /// Connects to a Pod as soon as it listens.
    async fn connect(
        &self,
        pod: &StorePod<'_>,
        name: &str,
        token: &Token,
    ) -> Result<DuplexStream, CommandError> {
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        let reason = loop {
            let error = match self.try_connect(name, token).await {
                Ok(connection) => return Ok(connection),
                Err(error) => error,
            };

            if let PodProgress::Exited { message, .. } = pod.progress().await? {
                break format!("it exited: {}", message.trim());
            }
            if Instant::now() > deadline {
                break error.to_string();
            }
            sleep(POLL_INTERVAL).await;
        };

        Err(CommandError::failed(format!("cannot read the backup through Pod {name}: {reason}")))
    }

    async fn try_connect(&self, name: &str, token: &Token) -> Result<DuplexStream, CommandError> {
        let mut connection = self.forwarder.connect(name, PORT).await?;
        token.send(&mut connection).await?;
        // The Pod confirms the token with an empty message.
        receive(&mut connection).await?;
        Ok(connection)
    }
}

async fn receive(connection: &mut DuplexStream) -> io::Result<Message> {
    timeout(SILENCE_TIMEOUT, transfer::receive(connection)).await?
}

/// Receives the next message of the Pod `name`, and converts a reported failure into an error.
async fn next_message(connection: &mut DuplexStream, name: &str) -> Result<Message, CommandError> {
    match receive(connection).await {
        Ok(Message::Failed(Failed { code, message })) => Err(failure(code, message)),
        Ok(message) => Ok(message),
        Err(error) => Err(CommandError::failed(format!(
            "lost the connection to Pod {name}, which reads the backup: {error}; if it ran out of memory or disk \
             space, raise its resources in spec.backup.podTemplate"
        ))),
    }
}

impl KeyAccess for KubernetesKeys<'_> {
    async fn describe(&self) -> Result<Cluster, CommandError> {
        let quota_backend_bytes =
            self.cluster.spec.pointer("/etcd/quotaBackendBytes").and_then(Value::as_i64);

        let mut listeners = JoinSet::new();
        let clients = self.server.member_clients(&self.cluster, &mut listeners).await?;
        self.listeners.replace(listeners);

        // Asking the store takes a Pod, so the status decides whether that is necessary.
        let policy = backup_policy(&self.cluster);
        let may_share_store = match self.cluster.status.as_ref().and_then(|status| status.backup.as_ref()) {
            Some(backup) => backup
                .restorable
                .as_ref()
                .is_some_and(|range| !range.other_timelines.is_empty()),
            None => policy.is_some(),
        };

        Ok(Cluster {
            may_share_store,
            owner: format!("{}/{}", self.server.namespace, self.cluster.name_any()),
            policy,
            quota: quota(&EtcdOptions { quota_backend_bytes, ..EtcdOptions::default() }),
            clients,
            restore_command: self.restore_command()?,
        })
    }

    async fn stored<'a>(&'a self, mut query: Query, _: &'a [PathBuf]) -> Result<Messages<'a>, CommandError> {
        // The Pod has the store and the keys as volumes.
        let identity = query.source.identity.take();
        let problems = validate::check_source(&query.source);
        if !problems.is_empty() {
            return Err(CommandError::refused(&problems));
        }
        check_for_pod(identity.as_ref())?;

        let mounted = BackupStore { url: Some(query.source.store.address(VOLUME)), ..BackupStore::default() };
        let store = std::mem::replace(&mut query.source.store, mounted);
        let token = Token::generate()?;
        let arguments = &[
            "read-backup".to_owned(),
            format!("--query={}", serde_json::to_string(&query)?),
            format!("--token-digest={}", token.digest()),
        ];
        let status = self.cluster.status.as_ref();
        let task = StoreTask::Run { verb: "read", arguments, identity: identity.as_ref(), status };
        let template = backup_policy(&self.cluster).and_then(|policy| policy.pod_template);

        let mut pods = self.pods.lock().await;
        let pod = pods.push_mut(StorePod::new(self.server));
        let progress = Progress::new();
        let name = pod
            .start(&self.cluster, task, &store, template.as_ref(), &|text| progress.set_message(text))
            .await?;
        drop(progress);

        let connection = self.connect(pod, &name, &token).await?;
        let messages = stream::try_unfold((connection, name), async |(mut connection, name)| {
            let message = next_message(&mut connection, &name).await?;
            Ok(Some((message, (connection, name))))
        });
        Ok(messages.boxed_local())
    }

    async fn clean_up(&self) {
        let pods = std::mem::take(&mut *self.pods.lock().await);
        for pod in pods {
            pod.delete(&exit::warn).await;
        }
    }
}
