//! One table of specs and changes with their verdicts, for the check without a server, for the CEL of the definition
//! and for a real API server.

mod backups;
mod changing;
mod creating;
mod options;
mod pods;

/// One spec that is created, or one that takes the place of another.
pub struct Case {
    /// `metadata.name`.
    pub name: String,
    /// The spec that exists; nothing when the case is about creating.
    pub before: Option<String>,
    /// The spec that is asked for.
    pub after: String,
    /// What has to become of it.
    pub verdict: Verdict,
}

/// What has to become of a case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Accepted,
    /// A rule refuses it; its message has these words, whoever gives it.
    Refused(&'static str),
    /// The types refuse it; Quorate's own message has these words, and a server says it in its way.
    Malformed(&'static str),
    /// Quorate's reader refuses with these words what kubectl passes over in silence, dropping a part of it.
    Dropped(&'static str),
}

impl Case {
    /// The manifest of a spec of this case.
    pub fn manifest(&self, spec: &str) -> String {
        format!(
            "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {{name: {:?}}}\nspec: {spec}\n",
            self.name
        )
    }
}

/// A claim template of some size.
pub fn claim(size: &str) -> String {
    claim_with("", size)
}

fn claim_with(fields: &str, size: &str) -> String {
    format!("{{volumeClaimTemplate: {{spec: {{{fields}resources: {{requests: {{storage: {size}}}}}}}}}}}")
}

/// All cases.
pub fn all() -> Vec<Case> {
    let mut cases = Vec::new();
    creating::creating(&mut cases);
    options::options(&mut cases);
    pods::storage(&mut cases);
    pods::pods(&mut cases);
    pods::tls(&mut cases);
    backups::backups(&mut cases);
    changing::changing(&mut cases);
    creating::names(&mut cases);
    cases
}

/// What is said of a version under which nobody learns that a member serves.
const TOO_OLD: &str = "does not say when it serves (/readyz): use 3.5.11 or a later version";

fn case(name: &str, before: Option<&str>, after: &str, verdict: Verdict) -> Case {
    Case { name: name.to_owned(), before: before.map(str::to_owned), after: after.to_owned(), verdict }
}
