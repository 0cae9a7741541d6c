//! What each invariant means, for whoever reads a failure.

/// Every invariant by its name.
const INVARIANTS: &[(&str, &str)] = &[
    ("acknowledged write lost", "whoever is elected holds every entry that a quorum ever acknowledged"),
    ("no start on an emptied folder", "a member that was started once never starts on an empty folder"),
    (
        "the rest is a quorum",
        "a voter that serves is taken down only if the healthy voters that stay are a quorum",
    ),
    ("leadership is handed over first", "a voter that leads and serves is neither removed nor stopped"),
    ("clients are told first", "clients had the policy's `drain` time to leave a voter before it goes"),
    ("a pause between two", "between two disruptions lies the policy's `settle` time"),
    ("one disruptive step", "a decision takes down one member at most"),
    (
        "one membership change",
        "a decision changes the membership once at most, and no change begins beside another one",
    ),
    ("one learner", "etcd has room for one learner"),
    (
        "wiped only after the removal was read back",
        "once the cluster formed, a member's place goes only if a confirmed list lacks the member",
    ),
    (
        "a bad spec reaches one member",
        "of a cluster that formed, at most one voter that has its data got options that etcd refuses, or a version that ends \
         on this data",
    ),
    ("times go together", "no member's heartbeats are too rare for another member's election timeout"),
    ("unconfirmed list", "the membership changes only on a confirmed list"),
    (
        "nobody is given up while the data differ",
        "once a comparison told that data differ, no voter that has its data is removed, except on request",
    ),
    (
        "nobody is given up for a bad spec",
        "a voter that ends for its options keeps its place, unless fewer members are wanted",
    ),
    (
        "hands off when a majority's data is lost",
        "when the data of a majority is lost, no voter is stopped or removed",
    ),
    ("state new only before the cluster formed", "a member that joins is told the state `existing`"),
    ("names are never used again", "a new member has a name that no member ever had"),
    ("promoted only when caught up", "a learner becomes a voter within `catch_up` entries of the newest one"),
    ("paused", "a paused cluster is left alone"),
    ("what a person added is left alone", "a member that somebody added with etcdctl is never removed"),
    (
        "no cluster is given up unheard",
        "first members are thrown away for lack of time only if one of them says that it has no leader, or is seen from here",
    ),
    (
        "every listed URL has a scheme that all members have",
        "at any moment of a move between plain text and TLS, every member can dial every URL of the list",
    ),
    (
        "mutually trusting healthy voters are a quorum",
        "while the voters that are up with their data are a quorum, so are those of them that accept each other's \
         certificates. Partitions do not count, and neither do faults that keep certificates from being made",
    ),
    (
        "members that are up talk to each other",
        "every two members that are up share a scheme and trust each other. Partitions and certificates that ended do not count",
    ),
    (
        "clients reach all members under one scheme",
        "no member listens in plain text only while another one listens under TLS only",
    ),
    ("everybody trusts who signs", "an authority signs only once every member trusts it"),
    ("nothing is left that it signed", "an authority is dropped only once no certificate of it is in use"),
    ("clients get the time to fetch", "between two steps of a rotation lies the policy's `spread` time"),
    ("minor versions are neighbours", "no member runs 3.5 while another one runs 3.7"),
    (
        "a refused version touches nobody",
        "no member gets a version that some member could not get: beyond a skipped minor version, or below the floors",
    ),
    (
        "a snapshot is kept before another minor version",
        "the first member of another minor version gets it when there is a whole snapshot of the last hour",
    ),
    (
        "3.7 only after a raft snapshot under 3.6",
        "the data of each member that gets 3.7 has a raft snapshot that was taken after the member ran 3.5 last",
    ),
    (
        "a downgrade is enabled before the first goes down",
        "before a member gets the older version, the cluster version and the form of its data have come down",
    ),
    (
        "nothing of a downgrade is left",
        "at rest no downgrade is enabled, and the cluster version and the form of all data are those of the spec",
    ),
    (
        "hands off while certificates are missing",
        "no member is changed on a side whose certificates can't be used",
    ),
    (
        "comes to rest when faults stop",
        "within 15 minutes nothing is left to do, for 10 s; or the data of a majority is lost, every intact voter runs, and \
         the reason says so",
    ),
    (
        "settles only when all is as wanted",
        "at rest the size is right, all members serve with what the spec says, one authority is left, and nothing drains",
    ),
    ("no panic", "deciding and describing end for every world"),
];

/// What an invariant means.
pub fn meaning(invariant: &str) -> Option<&'static str> {
    INVARIANTS.iter().find(|one| one.0 == invariant).map(|one| one.1)
}

#[test]
fn every_invariant_that_a_mutation_breaks_is_explained() {
    for (mutation, invariant, _) in crate::mutations::TABLE {
        assert!(meaning(invariant).is_some(), "{mutation:?}: {invariant} is not explained");
    }
}
