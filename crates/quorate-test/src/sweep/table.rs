//! The cells of the sweep.

use std::fmt;

use ring::digest::{SHA256, digest};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Create,
    ScaleOut,
    ScaleIn,
    RollingUpdate,
    UpdateInPlace,
    CertificateChange,
    Move,
    Restore,
    Adoption,
    Uninstall,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    PermissionDenied,
    IoError,
    FullDisk,
    ReadOnlyDisk,
    /// A file or a Secret is missing.
    MissingFile,
    AdmissionRefusal,
    MachineDown,
    TruncatedDatabase,
    /// Root runs the commands on the cluster of an ordinary user.
    OtherUser,
}

/// Which members have the fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    One,
    All,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cell {
    pub operation: Operation,
    pub fault: Fault,
    pub scope: Scope,
}

impl Operation {
    /// Returns the size that the operation leads to, from five members for a scale-in and otherwise from three.
    pub fn size(self) -> usize {
        match self {
            Self::ScaleOut => 5,
            Self::Uninstall => 0,
            _ => 3,
        }
    }
}

impl fmt::Display for Cell {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}/{:?}/{:?}", self.operation, self.fault, self.scope)
    }
}

impl Cell {
    pub const fn new(operation: Operation, fault: Fault, scope: Scope) -> Self {
        Self { operation, fault, scope }
    }

    pub(super) fn all() -> Vec<Self> {
        use {Fault::*, Operation::*};

        let operations = [
            Create,
            ScaleOut,
            ScaleIn,
            RollingUpdate,
            UpdateInPlace,
            CertificateChange,
            Move,
            Restore,
            Adoption,
            Uninstall,
        ];
        let faults = [
            PermissionDenied,
            IoError,
            FullDisk,
            ReadOnlyDisk,
            MissingFile,
            AdmissionRefusal,
            MachineDown,
            TruncatedDatabase,
            OtherUser,
        ];

        let mut cells = Vec::new();
        for operation in operations {
            for fault in faults {
                cells.extend([Scope::One, Scope::All].map(|scope| Self { operation, fault, scope }));
            }
        }

        cells
    }

    /// Returns a key that sorts the cells into a random order, which depends only on `seed`.
    pub(super) fn rank(self, seed: u64) -> Vec<u8> {
        digest(&SHA256, format!("{seed} {self}").as_bytes()).as_ref().to_vec()
    }

    /// Returns whether the cell has all parts of one of the patterns, as in `Move/One,IoError`.
    pub(super) fn matches(self, patterns: &str) -> bool {
        let name = self.to_string();
        let has = |part| name.split('/').any(|own| own == part);
        patterns.split(',').any(|pattern| pattern.split('/').all(has))
    }
}
