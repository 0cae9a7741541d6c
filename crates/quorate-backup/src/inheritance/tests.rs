use super::{
    Credential::{Certificates, Password},
    *,
};

const PEER_CA: Credential = Credential::Ca(Side::Peer);
const CLIENT_CA: Credential = Credential::Ca(Side::Client);
const IN_BACKUP: [Credential; 3] = [Password, PEER_CA, CLIENT_CA];
const NONE: [Credential; 0] = [];

type Namespace = BTreeMap<Credential, Existing>;

/// Parses IDs such as `a *b`, in which the star marks the active one.
fn fingerprint(text: &str) -> Fingerprint {
    Fingerprint {
        ids: text.split(' ').map(|id| id.replace('*', "")).collect(),
        active: text.split(' ').find_map(|id| id.strip_prefix('*')).map(str::to_owned),
    }
}

fn cluster(name: &str, declared: Declared) -> NewCluster {
    NewCluster { name: Owner::named(name), declared, needs: IN_BACKUP.into() }
}

fn successor() -> NewCluster {
    cluster("prod/demo", Declared::Nothing)
}

fn original(ids: &str) -> Original {
    Original {
        owner: Owner::named("prod/demo"),
        is_own: false,
        uid: Some("original".into()),
        credentials: IN_BACKUP.map(|credential| (credential, fingerprint(ids))).into(),
        is_locked: false,
    }
}

fn backup(ids: &str) -> DataSource {
    DataSource::Backup(original(ids))
}

fn all(provider: &Provider, ids: &str) -> Namespace {
    let existing = Existing { provider: provider.clone(), fingerprint: fingerprint(ids) };
    Credential::ALL.map(|credential| (credential, existing.clone())).into()
}

fn left_by(uid: &str, ids: &str) -> Namespace {
    all(&Provider::Former(vec![uid.into()]), ids)
}

#[track_caller]
fn assert_keeps_all(inheritance: &Inheritance) {
    assert_eq!(inheritance.kept, Credential::ALL, "{inheritance:?}");
    assert!(inheritance.set_aside.is_empty() && inheritance.taken.is_empty(), "{inheritance:?}");
}

#[test]
fn nothing_is_touched_while_the_source_is_unknown() {
    for existing in [left_by("original", "*a"), all(&Provider::User, "*a"), Namespace::new()] {
        assert!(!decide(&successor(), &DataSource::Unknown, &existing).affects_credentials());
    }
}

#[test]
fn former_volumes_keep_the_leftovers_and_a_successor_replaces_lost_ones() {
    let source = DataSource::Volumes(Some(original("*b")));
    let mut existing = left_by("other", "*a");
    assert_keeps_all(&decide(&successor(), &source, &existing));
    assert_keeps_all(&decide(&successor(), &DataSource::Volumes(None), &existing));

    existing.remove(&PEER_CA);
    assert_eq!(decide(&successor(), &source, &existing).taken, [PEER_CA]);
    assert_eq!(decide(&cluster("prod/demo", Declared::Drill), &source, &existing).taken, NONE);
}

#[test]
fn a_snapshot_or_a_migration_keeps_the_leftovers() {
    let inheritance = decide(&successor(), &DataSource::Snapshot, &left_by("other", "*a"));
    assert_keeps_all(&inheritance);
    assert!(!inheritance.has_new_credentials);
    assert!(decide(&successor(), &DataSource::Snapshot, &Namespace::new()).has_new_credentials);
}

#[test]
fn a_successor_keeps_leftovers_that_are_at_least_as_new_as_the_backup() {
    for (case, uid, leftover, in_backup, is_kept) in [
        ("the same", "other", "*a", "*a", true),
        ("a rotation has begun since", "other", "*a b", "*a", true),
        ("the new CA has begun to sign since", "other", "a *b", "*a b", true),
        ("the old CA was dropped since", "other", "*b", "a *b", true),
        ("replaced since the backup", "original", "*b", "*a", true),
        ("the backup's are damaged", "other", "*b", "a", true),
        ("from before a rotation", "original", "*a", "*a b", false),
        ("the old CA still signs", "original", "*a b", "a *b", false),
        ("a dropped CA is still trusted", "original", "a *b", "*b", false),
        ("of another history, or replaced at another site", "other", "*b", "*a", false),
        ("damaged", "original", "a", "*a", false),
    ] {
        let inheritance = decide(&successor(), &backup(in_backup), &left_by(uid, leftover));
        let expected: (&[_], &[_], &[_]) = if is_kept {
            (&Credential::ALL, &[], &[])
        } else {
            (&[], &Credential::ALL, &IN_BACKUP)
        };
        assert_eq!((&*inheritance.kept, &*inheritance.set_aside, &*inheritance.taken), expected, "{case}");
        assert!(!inheritance.has_new_credentials, "{case}");
    }
}

#[test]
fn a_successor_keeps_any_leftovers_if_the_backup_has_no_credentials() {
    let source = DataSource::Backup(Original { credentials: BTreeMap::new(), ..original("*a") });
    assert_keeps_all(&decide(&successor(), &source, &left_by("other", "*b")));
    assert!(decide(&successor(), &source, &Namespace::new()).has_new_credentials);
}

#[test]
fn a_successor_takes_only_the_cas_that_quorate_manages() {
    let external = NewCluster { needs: [PEER_CA].into(), ..successor() };
    assert_eq!(decide(&external, &backup("*a"), &Namespace::new()).taken, [Password, PEER_CA]);
}

#[test]
fn the_clients_of_a_drill_without_tls_do_not_keep_the_originals_credentials() {
    let drill = NewCluster { needs: [].into(), ..cluster("prod/demo", Declared::Drill) };
    assert!(decide(&drill, &backup("*a"), &Namespace::new()).has_new_credentials);
}

#[test]
fn only_a_successor_gets_the_credentials_in_the_backup() {
    for (name, declared, is_own, row) in [
        ("prod/demo", Declared::Nothing, false, Row::Successor),
        ("test/other", Declared::Supersede, false, Row::Successor),
        ("prod/demo", Declared::Drill, true, Row::Successor),
        ("prod/demo", Declared::Drill, false, Row::Drill),
        ("test/demo", Declared::Nothing, false, Row::Copy),
        ("demo", Declared::Nothing, false, Row::Copy),
        ("prod/copy", Declared::Nothing, false, Row::Copy),
    ] {
        let source = DataSource::Backup(Original { is_own, ..original("*a") });
        let inheritance = decide(&cluster(name, declared), &source, &Namespace::new());

        let taken: &[_] = if row == Row::Successor { &IN_BACKUP } else { &[] };
        assert_eq!((inheritance.row, &*inheritance.taken), (row, taken), "{name}, {declared:?}");
        assert_eq!(inheritance.has_new_credentials, row != Row::Successor, "{name}, {declared:?}");
    }
}

#[test]
fn a_copy_keeps_its_own_leftovers() {
    // A cluster that has moved to another namespace may have been given the original's.
    for ids in ["*b", "*a"] {
        assert_keeps_all(&decide(
            &cluster("test/demo", Declared::Nothing),
            &backup("*a"),
            &left_by("copy", ids),
        ));
    }
}

#[test]
fn a_drill_keeps_its_own_leftovers_but_not_the_originals() {
    let drill = cluster("prod/demo", Declared::Drill);
    assert_keeps_all(&decide(&drill, &backup("*a"), &left_by("drill", "*b")));

    for existing in [left_by("original", "*b"), left_by("drill", "a *b")] {
        let inheritance = decide(&drill, &backup("*a"), &existing);
        assert_eq!((&*inheritance.set_aside, &*inheritance.taken), (&Credential::ALL[..], &[][..]));
    }
}

#[test]
fn an_empty_cluster_sets_the_leftovers_aside() {
    let inheritance = decide(&successor(), &DataSource::Empty, &left_by("original", "*a"));
    assert_eq!((&*inheritance.set_aside, &*inheritance.kept), (&Credential::ALL[..], &[][..]));
    assert!(inheritance.has_new_credentials);

    let generated = all(&Provider::ThisCluster, "*b");
    assert!(!decide(&successor(), &DataSource::Empty, &generated).affects_credentials());
}

#[test]
fn supplied_credentials_always_win() {
    for declared in [Declared::Nothing, Declared::Drill, Declared::Supersede] {
        for source in [DataSource::Empty, DataSource::Snapshot, backup("*a"), backup("*b")] {
            assert_keeps_all(&decide(&cluster("prod/demo", declared), &source, &all(&Provider::User, "*a")));
        }
    }
    assert!(decide(&successor(), &backup("*b"), &all(&Provider::User, "*a")).has_new_credentials);
}

#[test]
fn the_backup_replaces_what_an_earlier_attempt_has_generated() {
    let mut generated = all(&Provider::ThisCluster, "*b");
    generated.remove(&Certificates);

    let inheritance = decide(&successor(), &backup("*a"), &generated);
    assert_eq!((&*inheritance.set_aside, &*inheritance.taken), (&IN_BACKUP[..], &IN_BACKUP[..]));
}

/// Carries out at most `writes` writes of a decision, in the order that the platforms use.
fn apply(cluster: &NewCluster, source: &DataSource, existing: &mut Namespace, writes: usize) {
    let Inheritance { set_aside, taken, .. } = decide(cluster, source, existing);

    for credential in set_aside.iter().take(writes) {
        existing.remove(credential);
    }
    for credential in taken.into_iter().take(writes.saturating_sub(set_aside.len())) {
        let imported = Existing { provider: Provider::Former(Vec::new()), fingerprint: fingerprint("*a") };
        assert_eq!(existing.insert(credential, imported), None, "nothing is overwritten");
    }
}

#[test]
fn a_crash_between_any_two_writes_leads_to_the_same_credentials() {
    for cluster in [successor(), cluster("prod/demo", Declared::Drill)] {
        for source in [backup("*a"), DataSource::Empty, DataSource::Volumes(Some(original("*a")))] {
            for before in [left_by("other", "*b"), left_by("other", "*a"), left_by("original", "*b")] {
                let mut expected = before.clone();
                apply(&cluster, &source, &mut expected, usize::MAX);

                for writes in 0..=7 {
                    let mut existing = before.clone();
                    apply(&cluster, &source, &mut existing, writes);
                    apply(&cluster, &source, &mut existing, usize::MAX);
                    assert_eq!(existing, expected, "{source:?} after {writes} writes");
                }
            }
        }
    }
}

#[test]
fn the_note_says_which_row_applied_and_what_clients_must_do() {
    let note = |cluster, source| decide(&cluster, &source, &left_by("other", "*b")).note().1;

    assert_eq!(
        note(successor(), backup("*a")),
        "keep their credentials; the cluster is the original's successor; taken from the backup: peer CA, client CA, \
         admin password; set aside: peer CA, client CA, admin password"
    );
    assert!(
        note(successor(), DataSource::Empty)
            .starts_with("must read new credentials; the cluster starts empty")
    );
}
