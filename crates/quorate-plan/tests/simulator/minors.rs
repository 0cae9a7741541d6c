//! The invariants of minor version changes, checked against the true state.

use quorate_plan::{
    EtcdVersion,
    version::{Minor, transition},
};

use crate::{
    invariants::{Violation, members, require},
    model::{Model, SimMember},
};

/// Checks a member's version change just before it is executed.
pub fn renewed(model: &Model, member: &SimMember, to: EtcdVersion) -> Result<(), Violation> {
    let (from, minor) = (member.version, to.minor());
    if model.formed.is_none() || from == to {
        return Ok(());
    }
    let description = || format!("{} goes from {from} to {to}", member.name);
    let refused = model
        .members
        .iter()
        .filter(|other| other.admission.is_some())
        .find_map(|other| transition(other.version, to).err());
    require(refused.is_none(), "a refused version touches nobody", || {
        format!("{}: {refused:?}", description())
    })?;
    if from.minor() == minor {
        return Ok(());
    }
    // A member that goes back to the version of the data changes nothing that a snapshot could undo.
    let versions = model.etcd.as_ref().map(|etcd| &etcd.versions);
    let is_return =
        versions.is_some_and(|versions| versions.cluster == Some(minor) && versions.downgrade.is_none());
    let first = !is_return && !members(model).any(|other| other.minor() == minor);
    require(
        !first || model.has_recent_snapshot(minor),
        "a snapshot is kept before another minor version",
        description,
    )?;
    if minor == Minor::V3_7 {
        let snapped = !member.has_data || member.form.has_3_6_snapshot;
        require(snapped, "3.7 only after a raft snapshot under 3.6", description)?;
    }
    if minor < from.minor() && member.has_data {
        let agreed = model.etcd.as_ref().and_then(|etcd| etcd.versions.cluster);
        let above = [agreed, member.form.cluster, member.form.storage]
            .into_iter()
            .any(|item| item > Some(minor));
        require(!above, "a downgrade is enabled before the first goes down", || {
            let (cluster, storage) = (member.form.cluster, member.form.storage);
            format!(
                "{}: the cluster version is {agreed:?}, the member has {cluster:?} and storage version \
                 {storage:?}",
                description()
            )
        })?;
    }
    Ok(())
}

/// Checks the members' versions after every step and every fault.
pub fn state(model: &Model) -> Result<(), Violation> {
    let minors = || members(model).filter(|member| member.admission.is_some()).map(SimMember::minor);
    let bounds = minors().min().zip(minors().max());
    require(bounds != Some((Minor::V3_5, Minor::V3_7)), "minor versions are neighbours", || {
        "some members run 3.5, some 3.7".into()
    })
}

/// Checks the versions of a settled cluster.
pub fn check_settled(model: &Model) -> Result<(), Violation> {
    let Some(etcd) = &model.etcd else {
        return Ok(());
    };
    let desired = model.desired.version.minor();
    let left = |detail: String| Err(Violation::new("nothing of a downgrade is left", detail));
    if let Some(to) = etcd.versions.downgrade {
        return left(format!("a downgrade to {to} is enabled"));
    }
    if etcd.versions.cluster != Some(desired) {
        return left(format!("the cluster version is {:?}, not {desired}", etcd.versions.cluster));
    }
    match members(model).find(|member| member.form.storage != Some(desired)) {
        Some(member) => left(format!("{} has storage version {:?}", member.name, member.form.storage)),
        None => Ok(()),
    }
}
