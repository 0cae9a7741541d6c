//! The `etcdctl` wrapper in a member's Pod, which runs the image's own etcdctl.
//!
//! The Pod's environment variables point to the member's certificate, so that etcdctl needs no flags. etcdctl
//! fails if an option is set by both a flag and a variable, so the wrapper unsets the variable of each flag.

use std::{
    env,
    ffi::OsString,
    fs,
    os::unix::{fs::MetadataExt, process::CommandExt},
    path::{Path, PathBuf},
    process::Command,
};

use crate::cli::ui::exit::{CommandError, ExitCode};

const NAME: &str = "etcdctl";

/// Replaces this process with the next etcdctl in `PATH` if the binary was invoked as `etcdctl`.
///
/// Returns `Ok(())` if the binary was invoked under any other name.
///
/// # Errors
/// Returns an error if `PATH` has no other etcdctl or it cannot be executed.
pub(crate) fn become_etcdctl(mut args: impl Iterator<Item = OsString>) -> Result<(), CommandError> {
    let invoked_as = args.next().map(PathBuf::from);
    if invoked_as.as_deref().and_then(Path::file_name).is_none_or(|name| name != NAME) {
        return Ok(());
    }

    let Some(binary) = find_etcdctl() else {
        return Err(CommandError::new(
            ExitCode::NotFound,
            "cannot find etcdctl in PATH; run it by its full path",
        ));
    };
    let error = command(&binary, &args.collect::<Vec<_>>()).exec();
    Err(CommandError::failed(format!("cannot run {}: {error}", binary.display())))
}

/// Returns the first etcdctl in `PATH` that is not this binary.
fn find_etcdctl() -> Option<PathBuf> {
    let inode = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    let current_exe = inode(Path::new("/proc/self/exe"));
    env::split_paths(&env::var_os("PATH")?)
        .map(|dir| dir.join(NAME))
        .find(|path| path.is_file() && inode(path) != current_exe)
}

fn command(binary: &Path, args: &[OsString]) -> Command {
    let mut command = Command::new(binary);
    command.args(args);

    let flags = args
        .iter()
        .take_while(|arg| *arg != "--")
        .filter_map(|arg| arg.to_str()?.strip_prefix("--"));
    for flag in flags {
        let name = flag.split('=').next().unwrap_or_default();
        command.env_remove(format!("ETCDCTL_{}", name.to_uppercase().replace('-', "_")));
    }

    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_unsets_its_environment_variable() {
        for (args, gone) in [
            ("get a", &[][..]),
            ("--endpoints=http://a:1 --cacert /ca get a", &["ETCDCTL_CACERT", "ETCDCTL_ENDPOINTS"]),
            ("put a -- --key=b", &[]),
            ("--command-timeout=60s defrag", &["ETCDCTL_COMMAND_TIMEOUT"]),
        ] {
            let args: Vec<_> = args.split(' ').map(OsString::from).collect();
            let command = command(Path::new("/etcdctl"), &args);
            assert_eq!(command.get_args().collect::<Vec<_>>(), args);
            assert_eq!(command.get_envs().map(|(name, _)| name).collect::<Vec<_>>(), gone);
        }
    }
}
