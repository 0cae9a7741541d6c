//! A table of specs and spec updates with their expected verdicts. The same table is applied to Quorate's
//! own validation, to the CEL rules of the CRD and to a real API server.

pub mod backups;
pub mod changing;
pub mod creating;
pub mod options;
pub mod pods;

/// The creation or update of a spec.
pub struct Case {
    /// `metadata.name`.
    pub name: String,
    /// The existing spec, or `None` if the case creates the cluster.
    pub before: Option<String>,
    /// The requested spec.
    pub after: String,
    pub verdict: ValidationResult,
}

/// The expected result of a case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValidationResult {
    Accepted,
    /// A rule rejects the spec. The messages of Quorate and of the API server both contain this text.
    Refused(&'static str),
    /// The spec does not match the schema. Quorate's message contains this text, the API server's may not.
    Malformed(&'static str),
    /// kubectl silently drops part of the spec. Quorate rejects it with a message that contains this text.
    Dropped(&'static str),
}

impl Case {
    /// Returns a manifest with the name of this case and the given spec.
    pub fn manifest(&self, spec: &str) -> String {
        format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: {:?}}}\nspec: {spec}\n",
            self.name
        )
    }
}

/// Returns a `spec.storage` value with a PVC template of the given size.
pub fn pvc(size: &str) -> String {
    pvc_with("", size)
}

fn pvc_with(fields: &str, size: &str) -> String {
    format!("{{volumeClaimTemplate: {{spec: {{{fields}resources: {{requests: {{storage: {size}}}}}}}}}}}")
}

/// Returns all cases.
pub fn all() -> Vec<Case> {
    let mut cases = Vec::new();
    creating::creating(&mut cases);
    options::options(&mut cases);
    pods::storage(&mut cases);
    pods::pods(&mut cases);
    pods::common_metadata(&mut cases);
    pods::tls(&mut cases);
    backups::backups(&mut cases);
    changing::changing(&mut cases);
    creating::names(&mut cases);
    cases
}

/// The advice given for an etcd version without `/readyz`.
const TOO_OLD: &str = ": use 3.5.11 or ";

fn case(name: &str, before: Option<&str>, after: &str, verdict: ValidationResult) -> Case {
    Case { name: name.to_owned(), before: before.map(str::to_owned), after: after.to_owned(), verdict }
}
