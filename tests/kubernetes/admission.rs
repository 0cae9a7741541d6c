//! Admission policies for the namespace of a test.

use quorate_test::kubernetes::namespace::TestNamespace;
use serde_json::{Value, json};

use crate::migration::adoption::until;

/// The message of [`Policy::refusing`].
pub const REFUSAL: &str = "the test forbids this";

/// A policy and its binding, which are deleted with the namespace at the latest.
pub struct Policy(&'static str);

impl Policy {
    /// Refuses the Pods for which a CEL expression is true.
    pub fn refusing(namespace: &TestNamespace, condition: &str) -> Self {
        let expression = format!("object.metadata.name != 'probe' && !({condition})");
        let spec = json!({ "validations": [{ "expression": expression, "message": REFUSAL }] });

        let policy = Self("ValidatingAdmissionPolicy");
        policy.apply(namespace, spec, json!({ "validationActions": ["Deny"] }), "pods");
        policy.wait(namespace, REFUSAL);
        policy
    }

    /// Refuses to create or update any object for which `label` lacks one of `values`, apart from the EtcdClusters and what
    /// Kubernetes creates by itself. The answer has the code 422, because the policy names no reason.
    pub fn requiring_label(namespace: &TestNamespace, label: &str, values: &[&str]) -> Self {
        let expression = format!(
            "object.metadata.?labels[?'{label}'].orValue('') in {values:?} || request.resource.resource == 'etcdclusters' || \
             request.name in ['default', 'kube-root-ca.crt'] || (request.resource.group == '' && request.resource.resource == 'events')"
        );
        let spec = json!({ "validations": [{ "expression": expression, "message": REFUSAL }] });

        let policy = Self("ValidatingAdmissionPolicy");
        policy.apply(namespace, spec, json!({ "validationActions": ["Deny"] }), "*");
        policy.wait(namespace, REFUSAL);
        policy
    }

    /// Sets a field of every new object of a resource to the value of a CEL expression. Before Kubernetes 1.36, this
    /// needs the feature gate `MutatingAdmissionPolicy` and its beta API.
    pub fn mutating(namespace: &TestNamespace, resource: &str, path: &str, value: &str) -> Self {
        let patch = |path, value| format!("[JSONPatch{{op: 'add', path: '{path}', value: {value}}}]");
        let expression = format!(
            "object.metadata.name == 'probe' ? {} : {}",
            patch("/data/a", "'mutated'"),
            patch(path, value)
        );
        let mutation = json!({ "patchType": "JSONPatch", "jsonPatch": { "expression": expression } });

        let policy = Self("MutatingAdmissionPolicy");
        policy.apply(
            namespace,
            json!({ "mutations": [mutation], "reinvocationPolicy": "Never" }),
            json!({}),
            resource,
        );
        policy.wait(namespace, "a: mutated");
        policy
    }

    pub fn delete(self, namespace: &TestNamespace) {
        namespace
            .kubectl
            .must(&["delete", &format!("{0}Binding,{0}", self.0), namespace.kubectl.name()], "");
        self.wait(namespace, "a: unchanged");
    }

    fn apply(&self, namespace: &TestNamespace, mut policy: Value, mut binding: Value, resource: &str) {
        let name = namespace.kubectl.name();
        let operations = if resource == "*" {
            json!(["CREATE", "UPDATE"])
        } else {
            json!(["CREATE"])
        };
        // A namespace selector matches every object without a namespace, such as the volumes of other tests.
        let rule = |resource: &str, names: &[&str]| {
            json!({
                "apiGroups": ["*"], "apiVersions": ["*"], "operations": operations, "scope": "Namespaced",
                "resources": [resource], "resourceNames": names,
            })
        };
        policy["matchConstraints"] = json!({
            "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": name } },
            "resourceRules": [rule(resource, &[]), rule("configmaps", &["probe"])],
        });
        binding["policyName"] = json!(name);

        let uid = namespace
            .kubectl
            .must(&["get", "namespace", name, "--output=jsonpath={.metadata.uid}"], "");
        let kinds = namespace
            .kubectl
            .must(&["api-resources", "--api-group=admissionregistration.k8s.io"], "");
        let served = kinds.lines().find(|line| line.ends_with(self.0)).expect(self.0);
        let version = served.split_whitespace().nth_back(2);

        let owner = json!({ "apiVersion": "v1", "kind": "Namespace", "name": name, "uid": uid });
        for (kind, spec) in [(self.0.to_owned(), policy), (format!("{}Binding", self.0), binding)] {
            let metadata = json!({ "name": name, "ownerReferences": [owner] });
            let object = json!({ "apiVersion": version, "kind": kind, "metadata": metadata, "spec": spec });
            namespace.kubectl.must(&["create", "--filename=-"], &object.to_string());
        }
    }

    /// Waits until the API server has noticed a change, which shows in the response to a probe.
    fn wait(&self, namespace: &TestNamespace, expected: &str) {
        let probe = || {
            let create = [
                "create",
                "configmap",
                "probe",
                "--from-literal=a=unchanged",
                "--dry-run=server",
                "--output=yaml",
            ];
            let output = namespace.kubectl.run(&create, "");
            output.out + &output.err
        };
        until(self.0, probe, |response| response.contains(expected));
    }
}
