//! Describes an [`Inheritance`] for a preview, the summary of a restore and the status.

use std::fmt;

use quorate_plan::Side;

use super::{Credential, Inheritance, Row};

impl Inheritance {
    /// Returns the note for the summary of a restore.
    pub fn note(&self) -> (String, String) {
        let verdict = if self.has_new_credentials {
            "must read new credentials"
        } else {
            "keep their credentials"
        };

        let mut text = format!("{verdict}; {}", self.row);
        for (label, credentials) in
            [("taken from the backup", &self.taken), ("kept", &self.kept), ("set aside", &self.set_aside)]
        {
            if let Some(names) = list(credentials) {
                text += &format!("; {label}: {names}");
            }
        }
        if self.lacks_key {
            text += "; the credentials in the newest backup need a private key that was not given";
        }

        ("clients".to_owned(), text)
    }

    /// Returns whether any credential is kept, set aside or taken.
    pub fn affects_credentials(&self) -> bool {
        !(self.kept.is_empty() && self.set_aside.is_empty() && self.taken.is_empty())
    }
}

/// Leaves out the certificates, which follow from their CA.
fn list(credentials: &[Credential]) -> Option<String> {
    let names: Vec<_> = [Credential::Ca(Side::Peer), Credential::Ca(Side::Client), Credential::Password]
        .iter()
        .filter(|credential| credentials.contains(credential))
        .map(ToString::to_string)
        .collect();
    (!names.is_empty()).then(|| names.join(", "))
}

impl fmt::Display for Credential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Certificates => f.write_str("certificates"),
            Self::Password => f.write_str("admin password"),
            Self::Ca(side) => write!(f, "{side} CA"),
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "the source of the data is not known yet",
            Self::Volumes => "the cluster returns from its former volumes",
            Self::Snapshot => "no credentials are taken with the data",
            Self::Successor => "the cluster is the original's successor",
            Self::Copy => "the cluster is a copy, which never gets the original's credentials",
            Self::Drill => "the cluster is a drill, which never gets the original's credentials",
            Self::Empty => "the cluster starts empty",
        })
    }
}
