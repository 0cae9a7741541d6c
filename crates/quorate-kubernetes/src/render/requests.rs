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
    /// The defaults of a cluster whose members lack the annotation [`labels::RESOURCE_DEFAULTS`].
    Legacy,
    Current,
}

impl ResourceDefaults {
    /// Returns the defaults of the cluster that has these members. A cluster without members is new.
    pub(crate) fn from_members<'m>(members: impl IntoIterator<Item = &'m EtcdMember>) -> Self {
        let mut members = members.into_iter().peekable();
        let is_new = members.peek().is_none();

        if is_new || members.any(|member| member.annotations().contains_key(labels::RESOURCE_DEFAULTS)) {
            Self::Current
        } else {
            Self::Legacy
        }
    }

    /// Records the defaults in a new member.
    pub(crate) fn mark(self, member: &mut EtcdMember) {
        match self {
            Self::Legacy => member.annotations_mut().remove(labels::RESOURCE_DEFAULTS),
            Self::Current => member
                .annotations_mut()
                .insert(labels::RESOURCE_DEFAULTS.into(), CURRENT.into()),
        };
    }

    /// Returns the percentage of a memory limit that etcd gets as `GOMEMLIMIT`.
    pub(super) fn go_memory_percent(self) -> Option<String> {
        match self {
            Self::Legacy => None,
            Self::Current => Some(quorate_util::cgroup::GO_MEMORY_PERCENT.to_string()),
        }
    }

    /// Returns the `resources` of a member's etcd container.
    pub(super) fn for_member(self) -> Value {
        self.resources(MEMBER)
    }

    /// Returns the `resources` of a container that works with backups.
    pub(super) fn for_backup(self) -> Value {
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
        let requests = if self == Self::Legacy { LEGACY } else { current };
        json!({"requests": Value::from_iter(requests)})
    }

    /// Tells the owner of an older cluster what to set, unless the Pod template has a CPU request.
    pub(crate) fn advice(self, template: Option<&Value>) -> Option<String> {
        let etcd = template::container(template, "containers", labels::CONTAINER);
        let has_cpu_request = etcd.and_then(|etcd| etcd.pointer("/resources/requests/cpu")).is_some();
        if self != Self::Legacy || has_cpu_request {
            return None;
        }

        let [(_, cpu), (_, memory)] = MEMBER;
        Some(format!(
            "the members request too little CPU to serve on a busy node: set resources.requests of the etcd \
             container in spec.podTemplate to at least {{cpu: {cpu}, memory: {memory}}}"
        ))
    }
}

/// Lowers the default requests and limits in `pod` to what `template` allows, before that template is merged.
///
/// Kubernetes rejects a request above the container's limit, and a value above that of the Pod. A ResourceQuota charges
/// the larger of the init container and the main container, so the former also stays within the latter.
pub(super) fn clamp_defaults(pod: &mut Value, template: &Value) {
    let resources = |list: &'static str| {
        let name = pod.pointer(&format!("/spec/{list}/0/name"))?.as_str()?;
        template::container(Some(template), list, name)?.get("resources")
    };
    let main = resources("containers");
    let init = resources("initContainers");
    let pod_level = template.pointer("/spec/resources");

    for kind in ["cpu", "memory", "ephemeral-storage"] {
        let quantities =
            |field: &str| [main, pod_level, init].map(|resources| resources?.get(field)?.get(kind));
        let requests = quantities("requests");
        let limits = quantities("limits");
        let [_, pod_request, init_request] = requests;
        let [main_limit, pod_limit, _] = limits;

        let path = |list: &str, field: &str| format!("/spec/{list}/0/resources/{field}/{kind}");
        lower(pod, &path("containers", "requests"), &[main_limit, pod_limit, pod_request]);
        lower(pod, &path("initContainers", "requests"), &[requests, limits].concat());
        // A lower limit could fall below the template's request.
        if init_request.is_none() {
            lower(pod, &path("initContainers", "limits"), &limits);
        }
    }
}

/// Lowers the quantity at `path`, if there is one, to the lowest of `ceilings`.
fn lower(pod: &mut Value, path: &str, ceilings: &[Option<&Value>]) {
    let Some(default) = pod.pointer_mut(path) else {
        return;
    };

    for ceiling in ceilings.iter().copied().flatten() {
        if amount(ceiling).is_some_and(|ceiling| Some(ceiling) < amount(default)) {
            default.clone_from(ceiling);
        }
    }
}
