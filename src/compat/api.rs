//! Released functions of `quorate::api`.

use quorate_api::{
    EtcdClusterSpec,
    validate::{self, Problem},
};
use quorate_plan::compat::Desired;

/// Validates a spec and returns the desired state.
///
/// # Errors
/// Returns every problem of the spec.
pub fn check(name: &str, spec: &EtcdClusterSpec) -> Result<Desired, Vec<Problem>> {
    Ok((&validate::check(name, spec)?).into())
}
