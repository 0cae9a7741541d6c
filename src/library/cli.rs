//! The `quorate` command line.
//!
//! [`main`] runs the current command line. [`Cli`] has the commands and flags that were released in 08effe3, and
//! rejects a newer one for which it has no field.

pub use crate::{
    commands::{
        AskArgs, Build, ClusterArgs, CommandError, Dir, ExitCode, ExplainOutput, JoinArgs, ListOutput,
        OperatorArgs, Output, RestartArgs, Target, UpArgs, VersionOutput, WaitArgs, become_etcdctl, main,
        note,
    },
    compat::cli::{Cli, Command, JoinCommand, MemberCommand, run},
};
