//! Tries the options of a member's next Pod in its current container.

use std::path::Path;

use quorate_plan::TrialError;

use super::{
    command, etcd,
    protocol::{Assignment, TryOptions},
    resources::Monitor,
    state::SharedState,
};

/// Returns why etcd would not serve with the requested options.
pub(super) async fn run(state: &SharedState, binary: &Path, request: TryOptions) -> Result<(), TrialError> {
    let next = Assignment { options: request.options, ..state.assignment.clone() };
    let addresses = command::addresses(&next, None);
    let data = state.markers.data();
    let flags =
        command::flags(&next, state.admission(), &addresses, &data, state.certificates(), false, true);

    let current_env = &state.assignment.options.extra_env;
    let mut start = etcd::command(binary, &flags, current_env, Monitor::new().go_memory_limit);
    for name in current_env.keys().filter(|name| is_read_by_go(name)) {
        start.env_remove(name);
    }
    start.envs(next.options.extra_env.iter().filter(|(name, _)| is_read_by_go(name)));

    let scratch_parent = if request.may_write { data.parent() } else { None };
    state.trials.run(&start, scratch_parent).await
}

/// Anyone who can read the Pod can request a trial, and must not run code through a variable such as `LD_PRELOAD`.
fn is_read_by_go(variable: &str) -> bool {
    variable.starts_with("GO") || variable.starts_with("GRPC_")
}
