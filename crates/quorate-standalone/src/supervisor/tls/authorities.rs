//! Stores the peer or client CAs on disk, with one file for each entry of [`CaSet`].

use std::collections::BTreeMap;

use quorate_pki::{Ca, CaSet, Entries, SecretKey};
use quorate_plan::{Side, transport::CaId};
use quorate_util::files::{self, FileError};

use super::{TlsError, set};
use crate::supervisor::cluster_dir::ClusterDir;

/// The file name suffix of certificates.
const CERTIFICATE: &str = ".crt";

/// Reads the peer or client CAs. Unusable entries are reported as a problem in the result rather than as an
/// error, because running members do not need them.
pub fn read_authorities(dir: &ClusterDir, side: Side) -> Result<CaSet, FileError> {
    let path = dir.authorities(side);
    let mut stored = BTreeMap::new();
    for name in files::names(&path)?.into_iter().filter(|name| CaSet::keeps(name)) {
        if let Some(text) = files::read(&path.join(&name))? {
            stored.insert(name, text);
        }
    }

    // A key without a certificate is left from a crash while the first CA was created. A lost CA is detected
    // from the CAs that members trust.
    let has_certificate = stored.keys().any(|name| name.ends_with(CERTIFICATE));
    if !has_certificate {
        return Ok(CaSet::default());
    }

    Ok(CaSet::from_entries(&stored).kept_in(&path.display().to_string()))
}

/// Reads one CA with its key, whether or not it issues certificates yet.
pub(in crate::supervisor) fn read_authority(dir: &ClusterDir, side: Side, id: &CaId) -> Result<Ca, TlsError> {
    let read = |suffix| {
        let path = dir.authorities(side).join(format!("{id}{suffix}"));
        files::read(&path)?.ok_or_else(|| TlsError::Ca(format!("{} is missing", path.display())))
    };
    Ok(Ca::load(&read(CERTIFICATE)?, SecretKey::new(read(".key")?))?)
}

/// Makes the CA files match `desired`, the entries from the cluster state.
pub(crate) fn mirror_authorities(
    dir: &ClusterDir,
    side: Side,
    desired: BTreeMap<String, String>,
) -> Result<(), FileError> {
    let path = dir.authorities(side);
    let mut changes: Entries = files::names(&path)?.into_iter().map(|name| (name, None)).collect();
    changes.extend(desired.into_iter().map(|(name, text)| (name, Some(text))));
    changes.retain(|name, text| !matches!(files::read(&path.join(name)), Ok(stored) if stored == *text));

    change_authorities(dir, side, &changes)
}

/// Writes the entries that have a value, and deletes the others.
pub(crate) fn change_authorities(dir: &ClusterDir, side: Side, entries: &Entries) -> Result<(), FileError> {
    let path = dir.authorities(side);
    set::create_private_dir(&path).map_err(|error| FileError::io("creating", &path, error))?;

    // Certificates come last: a CA exists once its certificate does, and its key and role must be there by
    // then.
    let (certificates, others): (Vec<_>, Vec<_>) =
        entries.iter().partition(|(name, _)| name.ends_with(CERTIFICATE));
    for (name, text) in others.into_iter().chain(certificates) {
        match text {
            Some(text) => files::write_private(&path.join(name), text)?,
            None => files::remove(&path.join(name))?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::{fs, time::Duration};

    use jiff::Timestamp;

    use super::*;

    #[test]
    fn written_cas_are_read_back() {
        let dir = tempfile::tempdir().unwrap();
        let cluster_dir = ClusterDir::new(dir.path());
        let read = || read_authorities(&cluster_dir, Side::Peer).unwrap();
        let change = |entries: &Entries| change_authorities(&cluster_dir, Side::Peer, entries).unwrap();
        let another = || {
            read()
                .with_another("demo", Timestamp::now(), Duration::from_secs(1 << 20))
                .unwrap()
        };
        let first = another();
        let no_certificate = |(name, _): &(&String, &Option<String>)| !name.ends_with(CERTIFICATE);
        change(
            &first
                .iter()
                .filter(no_certificate)
                .map(|(name, text)| (name.clone(), text.clone()))
                .collect(),
        );
        assert_eq!(read().observed(), CaSet::default().observed(), "a crash in between leaves nothing");
        change(&first);
        let old = read().issuer().unwrap().id().clone();
        change(&another());
        assert_eq!((read().certificates().len(), read().issuer().unwrap().id()), (2, &old));
        let next = read().observed().authorities.last().unwrap().id.clone();
        change(&CaSet::appointing(&next));
        for _ in 0..2 {
            change(&CaSet::without(&old));
        }
        let known = read();
        assert_eq!((known.certificates().len(), known.issuer().unwrap().id()), (1, &next));
        let key = cluster_dir.authorities(Side::Peer).join(format!("{next}.key"));
        fs::remove_file(&key).unwrap();
        let problem = read().observed().problem.unwrap();
        let path = cluster_dir.authorities(Side::Peer).display().to_string();
        assert!(problem.contains(&path) && problem.contains(&format!("{next}.key is missing")), "{problem}");
    }
}
