//! `quorate replace`, `restart` and `rotate-certificates` in local mode.
//!
//! Each command writes a request file, which the running `quorate up` acts on.

use jiff::Timestamp;

use super::{
    AskArgs, Dir, RestartArgs, WaitArgs,
    exit::{self, CommandError, ExitCode},
    status, wait,
};
use crate::{
    plan::MemberName,
    process::{folder::Folder, requests},
};

/// The output of `quorate rotate-certificates`, which returns before the rotation is complete.
pub(super) const ROTATION: &str = "requested a CA rotation: a rolling restart adds the new CAs, certificates are \
                                   reissued, and a second rolling restart removes the old CAs\n\
                                   follow the progress with `quorate status`\n";

pub(super) async fn replace(dir: &Dir, args: &AskArgs) -> Result<(), CommandError> {
    let (folder, names) = members(dir, Some(&args.name), &args.wait)?;
    for name in &names {
        requests::ask(&folder.member(name).replace_request(), Timestamp::now())?;
    }
    exit::print(&format!("member {} will be replaced by a new member\n", args.name))?;
    wait::until(&folder, &args.wait, |status| {
        status.is("Ready") && !status.members.iter().any(|member| member.name == args.name)
    })
    .await
}

pub(super) async fn restart(dir: &Dir, args: &RestartArgs) -> Result<(), CommandError> {
    let (folder, names) = members(dir, args.name.as_deref().filter(|_| !args.all), &args.wait)?;
    let asked = Timestamp::now();
    for name in &names {
        requests::ask(&folder.member(name).restart_request(), asked)?;
    }
    exit::print(&restart_text(&names, args.all))?;
    wait::until(&folder, &args.wait, |status| {
        let ready =
            |name: &MemberName| status.members.iter().any(|member| member.name == name.0 && member.ready);
        names.iter().all(|name| requests::restarted_since(&folder, name, asked) && ready(name))
    })
    .await
}

pub(super) fn restart_text(names: &[MemberName], all: bool) -> String {
    let listed: Vec<_> = names.iter().map(|name| name.0.as_str()).collect();
    let (noun, order) = if all { ("members", " one at a time") } else { ("member", "") };
    format!("{noun} {} will be restarted{order}\n", listed.join(", "))
}

pub(super) fn rotate_certificates(dir: &Dir) -> Result<(), CommandError> {
    let folder = Folder::new(&dir.dir);
    status::read(&folder)?;
    requests::ask(&folder.rotation_request(), Timestamp::now())?;
    exit::print(ROTATION)
}

/// Returns the member called `named`, which must exist, or else all members.
fn members(
    dir: &Dir,
    named: Option<&str>,
    args: &WaitArgs,
) -> Result<(Folder, Vec<MemberName>), CommandError> {
    let folder = Folder::new(&dir.dir);
    let mut names: Vec<_> =
        status::read(&folder)?.members.into_iter().map(|member| MemberName(member.name)).collect();
    if let Some(name) = named {
        let name = MemberName(name.to_owned());
        // Check the directory, because a member whose state file is lost can still be replaced.
        if !folder.member(&name).root().is_dir() {
            let (root, listed): (_, Vec<_>) =
                (folder.root().display(), names.iter().map(|member| &*member.0).collect());
            let message = format!("member {name} not found in {root}; the members are {}", listed.join(", "));
            return Err(CommandError::new(ExitCode::NotFound, message));
        }
        names = vec![name];
    }
    wait::check(&folder, args)?;
    Ok((folder, names))
}
