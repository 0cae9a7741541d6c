//! `quorate replace` and `quorate restart`: leaves a request beside each member; the running `up` does the rest.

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

/// What comes of it, since it takes a while.
pub(super) const ROTATION: &str = "new authorities will take over: members are restarted one by one to trust them, certificates \
                                   are made anew, and members are restarted one by one to trust the old ones no more\n";

pub(super) async fn replace(dir: &Dir, args: &AskArgs) -> Result<(), CommandError> {
    let (folder, names) = members(dir, Some(&args.name), &args.wait)?;
    for name in &names {
        requests::ask(&folder.member(name).replace_request(), Timestamp::now())?;
    }
    exit::print(&format!("{} will be replaced by a new member\n", args.name))?;
    wait::until(&folder, &args.wait, |status| {
        status.is("Ready") && !status.members.iter().any(|one| one.name == args.name)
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
        let ready = |name: &MemberName| status.members.iter().any(|one| one.name == name.0 && one.ready);
        names.iter().all(|name| requests::restarted_since(&folder, name, asked) && ready(name))
    })
    .await
}

pub(super) fn restart_text(names: &[MemberName], all: bool) -> String {
    let listed: Vec<_> = names.iter().map(|name| name.0.as_str()).collect();
    let (one_by_one, their) = if all { (" one by one", "their") } else { ("", "its") };
    format!("{} will be restarted{one_by_one} on {their} data\n", listed.join(", "))
}

pub(super) fn rotate_certificates(dir: &Dir) -> Result<(), CommandError> {
    let folder = Folder::new(&dir.dir);
    status::read(&folder)?;
    requests::ask(&folder.rotation_request(), Timestamp::now())?;
    exit::print(ROTATION)
}

/// The member that was named, which must exist, or all there are.
fn members(
    dir: &Dir,
    named: Option<&str>,
    args: &WaitArgs,
) -> Result<(Folder, Vec<MemberName>), CommandError> {
    let folder = Folder::new(&dir.dir);
    let mut names: Vec<_> =
        status::read(&folder)?.members.into_iter().map(|one| MemberName(one.name)).collect();
    if let Some(name) = named {
        let name = MemberName(name.to_owned());
        // Its folder, since a member whose file was lost can still be given up.
        if !folder.member(&name).root().is_dir() {
            let (root, listed): (_, Vec<_>) =
                (folder.root().display(), names.iter().map(|one| &*one.0).collect());
            let message = format!("there is no member {name} in {root}; there are {}", listed.join(", "));
            return Err(CommandError::new(ExitCode::NotFound, message));
        }
        names = vec![name];
    }
    wait::check(&folder, args)?;
    Ok((folder, names))
}
