//! What each kind of answer from the API server means. Does no I/O.
//!
//! | Answer | The fact that was to be read | The retry | `Stalled` after |
//! | --- | --- | --- | --- |
//! | `NotFound` | the object is absent | when something changes | ten minutes |
//! | `Forbidden` | the operator may not know it | when the cause may be gone | one minute |
//! | `Denied` | unknown | when the cause may be gone | one minute |
//! | `Invalid` | unknown | when the spec changes | no time |
//! | `Failed` | unknown | in the next pass, beside other work | ten minutes |
//! | `Conflict`, `Unavailable` | unknown | at once, before other work | ten minutes |
//!
//! While a fact is unknown, the last known one stays in effect, but proves nothing for a step that stops or deletes.

use kube::core::Status;
use quorate_plan::ProblemKind;

/// The kind of a failed request's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Answer {
    /// The object, its namespace or its kind does not exist.
    NotFound,
    /// RBAC does not permit the request, or a quota or a policy denies it with the same code.
    Forbidden,
    /// An admission policy or webhook has denied the request.
    Denied,
    /// A field of the object is invalid.
    Invalid,
    /// The API server has failed, which may last, for example while a webhook is down.
    Failed,
    /// The object exists already, or has changed since it was read.
    Conflict,
    /// The API server was unreachable or overloaded, or did not accept the operator's token.
    Unavailable,
}

impl Answer {
    /// `status` is `None` if the API server has not responded.
    pub(super) fn new(status: Option<&Status>) -> Self {
        let Some(status) = status else {
            return Self::Unavailable;
        };

        match status.code {
            403 => Self::Forbidden,
            404 => Self::NotFound,
            409 => Self::Conflict,
            401 | 408 | 429 | 503 | 504 => Self::Unavailable,
            422 if names_field(status) => Self::Invalid,
            400..500 => Self::Denied,
            _ => Self::Failed,
        }
    }

    /// Returns whether the API server has judged the request itself, so that it would give the same answer again.
    pub(super) fn is_refusal(self) -> bool {
        matches!(self, Self::NotFound | Self::Forbidden | Self::Denied | Self::Invalid)
    }

    /// Returns whether the next attempt is likely to succeed, so that other work may wait for it.
    pub(super) fn is_transient(self) -> bool {
        matches!(self, Self::Conflict | Self::Unavailable)
    }

    /// Returns what the answer proves about the spec, which decides when the cluster is `Stalled`.
    pub(super) fn problem_kind(self) -> ProblemKind {
        match self {
            Self::Invalid => ProblemKind::Invalid,
            Self::Forbidden | Self::Denied => ProblemKind::Denied,
            Self::NotFound | Self::Failed | Self::Conflict | Self::Unavailable => ProblemKind::NotApplied,
        }
    }
}

/// A ValidatingAdmissionPolicy also answers with 422 unless it names a reason, but only validation names a field.
fn names_field(status: &Status) -> bool {
    let mut causes = status.details.iter().flat_map(|details| &details.causes);
    causes.any(|cause| !cause.field.is_empty())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_invalid_field_is_the_fault_of_the_spec() {
        let policy =
            json!({ "message": "ValidatingAdmissionPolicy 'p' with binding 'b' denied request: no" });
        let field = json!({ "reason": "FieldValueNotSupported", "field": "spec.type" });

        for (code, cause, kind, is_refusal) in [
            (422, &field, ProblemKind::Invalid, true),
            (422, &policy, ProblemKind::Denied, true),
            (400, &policy, ProblemKind::Denied, true),
            (403, &policy, ProblemKind::Denied, true),
            (401, &policy, ProblemKind::NotApplied, false),
            (429, &policy, ProblemKind::NotApplied, false),
            (500, &field, ProblemKind::NotApplied, false),
        ] {
            let status = json!({ "code": code, "details": { "causes": [cause] } });
            let answer = Answer::new(Some(&serde_json::from_value(status.clone()).unwrap()));
            assert_eq!((answer.problem_kind(), answer.is_refusal()), (kind, is_refusal), "{status}");
        }
    }
}
