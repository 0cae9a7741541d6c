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
pub fn renewed(model: &Model, place: &SimMember, to: EtcdVersion) -> Result<(), Violation> {
    let (from, minor) = (place.version, to.minor());
    if model.formed.is_none() || from == to {
        return Ok(());
    }
    let what = || format!("{} goes from {from} to {to}", place.name);
    let refused = model
        .members
        .iter()
        .filter(|other| other.admission.is_some())
        .find_map(|other| transition(other.version, to).err());
    require(refused.is_none(), "a refused version touches nobody", || format!("{}: {refused:?}", what()))?;
    if from.minor() == minor {
        return Ok(());
    }
    let first = !members(model).any(|other| other.minor() == minor);
    require(
        !first || model.has_recent_snapshot(minor),
        "a snapshot is kept before another minor version",
        what,
    )?;
    if minor == Minor::V3_7 {
        let snapped = !place.has_data || place.form.has_3_6_snapshot;
        require(snapped, "3.7 only after a raft snapshot under 3.6", what)?;
    }
    if minor < from.minor() && place.has_data {
        let agreed = model.etcd.as_ref().and_then(|etcd| etcd.versions.cluster);
        let above = [agreed, place.form.cluster, place.form.storage].into_iter().any(|one| one > Some(minor));
        require(!above, "a downgrade is enabled before the first goes down", || {
            let (cluster, storage) = (place.form.cluster, place.form.storage);
            format!(
                "{}: the cluster version is {agreed:?}, the member has {cluster:?} and storage version \
                 {storage:?}",
                what()
            )
        })?;
    }
    Ok(())
}

/// Checks the members' versions after every step and every fault.
pub fn state(model: &Model) -> Result<(), Violation> {
    let minors = || members(model).filter(|place| place.admission.is_some()).map(SimMember::minor);
    let ends = minors().min().zip(minors().max());
    require(ends != Some((Minor::V3_5, Minor::V3_7)), "minor versions are neighbours", || {
        "some members run 3.5, some 3.7".into()
    })
}

/// Checks the versions of a settled cluster.
pub fn check_settled(model: &Model) -> Result<(), Violation> {
    let Some(etcd) = &model.etcd else { return Ok(()) };
    let wanted = model.desired.version.minor();
    let left = |detail: String| Err(Violation::new("nothing of a downgrade is left", detail));
    if let Some(to) = etcd.versions.downgrade {
        return left(format!("a downgrade to {to} is enabled"));
    }
    if etcd.versions.cluster != Some(wanted) {
        return left(format!("the cluster version is {:?}, not {wanted}", etcd.versions.cluster));
    }
    match members(model).find(|place| place.form.storage != Some(wanted)) {
        Some(place) => left(format!("{} has storage version {:?}", place.name, place.form.storage)),
        None => Ok(()),
    }
}
