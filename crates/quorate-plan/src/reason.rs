//! The reasons of conditions, which both the status and the checks behind it name.

use crate::{decision::OperationKind, named::named_enum};

named_enum! {
    /// The reason of a cluster condition.
    #[allow(missing_docs, reason = "the manual describes each reason with its condition")]
    pub enum Reason {
        // Several conditions
        Abandoned, Asleep, AsExpected, ClocksDiffer, Disabled, NotObserved, RoleMissing, RolloutStopped,
        Waiting,
        // Ready and Progressing
        AllMembersReady, MembersNotReady, Settled,
        // Available and QuorumLost
        Forming, MajorityDataLost, MajorityDown, NoLeader, QuorumServes, Unreachable,
        // Degraded
        AddedByHand, AlarmActive, DataDiverged, HostsUnhealthy, MembersUnhealthy, MissingVoters, TooFewVoters,
        // SpecApplied
        Applied, CertificatesNotReady, NotApplied, Replacing, RollingOut, VolumesLeft,
        // CertificatesReady
        AuthorityLost, Expired, NotUsable, NotYetValid, Rotating, ServersOnly, Untrusted,
        // Paused
        NotPaused, SpecPaused,
        // BackedUp, Recording and Restored
        BackupFailed, NotRecorded, Outdated, Recorded, Restored, Starting, Verified,
        // AuthReady
        Changing, Enabled, EndingWatches, NameTaken, NoPassword, NotEnforced, NotRead, UnsafeGateway,
        // AtRisk
        AuthorityEnds, DefragmentFailed, FillingUp, MembersShareNode, MembersShareZone, SlowDisk,
        VulnerableVersion,
        // HooksReady and MetricsReady
        Failing,
        // Joined
        Abandoning, BothServe, Finished, Finishing, Joining, NoWayBack, Retiring,
        // MemoryPressure, CPUPressure and Evicted
        OutOfMemory, NearMemoryLimit, DatabaseExceedsMemory, CpuStarved = "CPUStarved",
        CpuThrottled = "CPUThrottled", Evicted,
        // AuthReady
        LoginFailed,
        ;
        /// The operation that is in progress.
        Operation(OperationKind),
    }
}
