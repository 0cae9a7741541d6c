//! The default CPU and memory requests of a cluster's Pods.
//!
//! A cluster keeps the defaults that it was created with, also for new Pods and members, because higher requests might
//! not fit on its nodes or into its quota.

use kube::ResourceExt;
use quorate_api::EtcdMember;
use serde_json::{Value, json};

use super::{limits::amount, template};
use crate::labels;

/// The value of [`labels::RESOURCE_DEFAULTS`] for [`ResourceDefaults::Current`].
const CURRENT: &str = "2";
/// A CPU request is also the container's weight when the node is busy.
const MEMBER: Requests = [("cpu", "200m"), ("memory", "128Mi")];
/// For backup Pods and the recorder.
const BACKUP: Requests = [("cpu", "100m"), ("memory", "64Mi")];
const LEGACY: Requests = [("cpu", "10m"), ("memory", "64Mi")];
/// The memory in MiB of a backup container with a temporary etcd, without the database.
const TEMPORARY_ETCD_MIB: i64 = 128;
/// The highest default for such a container. A Pod that fits on no node takes no backup at all, whereas the kernel can
/// reclaim the pages of a larger database.
const MAX_TEMPORARY_ETCD_MIB: i64 = 512;

type Requests = [(&'static str, &'static str); 2];

/// The set of defaults that a cluster was created with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResourceDefaults {
    /// The defaults up to 08effe3.
    Legacy,
    Current,
}

impl ResourceDefaults {
    /// Returns the defaults of the cluster that has these members. A cluster without members is new.
    pub fn of<'m>(members: impl IntoIterator<Item = &'m EtcdMember>) -> Self {
        let marked =
            members.into_iter().map(|member| member.annotations().contains_key(labels::RESOURCE_DEFAULTS));
        if marked.max() == Some(false) { Self::Legacy } else { Self::Current }
    }

    /// Records the defaults in a new member.
    pub fn mark(self, member: &mut EtcdMember) {
        match self {
            Self::Legacy => member.annotations_mut().remove(labels::RESOURCE_DEFAULTS),
            Self::Current => {
                member.annotations_mut().insert(labels::RESOURCE_DEFAULTS.into(), CURRENT.into())
            }
        };
    }

    /// Returns the percentage of a memory limit that etcd gets as `GOMEMLIMIT`. The rest is for the guard, the kernel
    /// and the pages of the binary and the database.
    pub(super) fn go_memory_percent(self) -> Option<&'static str> {
        (self == Self::Current).then_some("75")
    }

    /// Returns the `resources` of a member's etcd container.
    pub(super) fn of_member(self) -> Value {
        self.resources(MEMBER)
    }

    /// Returns the `resources` of a container that works with backups.
    pub(super) fn of_backup(self) -> Value {
        self.resources(BACKUP)
    }

    /// Raises the memory request of a backup Pod that loads the database into a temporary etcd.
    pub(super) fn add_temporary_etcd(self, pod: &mut Value, database_mib: Option<i64>) {
        if self == Self::Current
            && let Some(request) = pod.pointer_mut("/spec/containers/0/resources/requests/memory")
        {
            let mib = MAX_TEMPORARY_ETCD_MIB.min(TEMPORARY_ETCD_MIB + database_mib.unwrap_or_default());
            *request = format!("{mib}Mi").into();
        }
    }

    fn resources(self, current: Requests) -> Value {
        json!({"requests": Value::from_iter(if self == Self::Legacy { LEGACY } else { current })})
    }

    /// Tells the owner of an older cluster what to set, unless the Pod template has a CPU request.
    pub fn advice(self, template: Option<&Value>) -> Option<String> {
        let etcd = template::container(template, "containers", labels::CONTAINER);
        let [(_, cpu), (_, memory)] = MEMBER;
        (self == Self::Legacy && etcd.and_then(|etcd| etcd.pointer("/resources/requests/cpu")).is_none()).then(|| {
            format!(
                "the members request too little CPU to serve on a busy node: set resources.requests of the etcd \
                 container in spec.podTemplate to at least {{cpu: {cpu}, memory: {memory}}}"
            )
        })
    }
}

/// Lowers the default requests in `pod` to what `template` allows, before that template is merged. Kubernetes rejects
/// a request above the container's limit, or above the Pod's own limit or request.
pub(super) fn fit_into_limits(pod: &mut Value, template: &Value) {
    for list in ["containers", "initContainers"] {
        let Some(container) = pod.pointer_mut(&format!("/spec/{list}/0")) else { continue };
        let name = container.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
        let ceilings = [
            template::container(Some(template), list, &name).and_then(|own| own.pointer("/resources/limits")),
            template.pointer("/spec/resources/limits"),
            template.pointer("/spec/resources/requests"),
        ];
        for (kind, request) in
            container.pointer_mut("/resources/requests").and_then(Value::as_object_mut).into_iter().flatten()
        {
            for ceiling in ceilings.iter().flatten().filter_map(|ceiling| ceiling.get(kind)) {
                if amount(ceiling).is_some_and(|ceiling| Some(ceiling) < amount(request)) {
                    request.clone_from(ceiling);
                }
            }
        }
    }
}
