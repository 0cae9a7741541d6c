//! The operator dies after its N-th effect, for every N of a cluster's making, of 3 → 5, of 5 → 3, of a replacement, of
//! upgrades and a downgrade, of moves to TLS and back and of a rotation of authorities, on real etcd: those that come after
//! it always end in the same state.

use std::{
    collections::BTreeSet,
    fs,
    time::{Duration, Instant},
};

use quorate::{
    engine::StepError,
    plan::{Decision, Incarnation, Membership, Policy, Side, Step, World, transport::Listen, version::Minor},
};

use crate::common::{
    etcd::{Binary, binary},
    in_process::{Then, brisk, drive, folders, runtime, settled},
    load::connect,
    up::Up,
};

/// How many effects lie between two deaths. More than it takes to change one member, so that each life gets something done;
/// and there are as many runs, in each of which other effects are the last of a life.
const LIFE: usize = 6;
const CHAPTER_TIMEOUT: Duration = Duration::from_secs(180);

/// The effects of a story, chapter by chapter: each begins when all of the one before is at rest.
struct Story {
    /// The operator first dies after this effect of each chapter, counted from 1, and then after each [`LIFE`] more.
    dies_after: Option<usize>,
    chapters: Vec<Vec<String>>,
}

impl Story {
    fn new(dies_after: Option<usize>) -> Self {
        Self { dies_after, chapters: Vec::new() }
    }

    /// Whether a life ends after the effect of that number.
    fn dies(&self, effect: usize) -> bool {
        self.dies_after.is_some_and(|first| effect >= first && (effect - first).is_multiple_of(LIFE))
    }

    fn next_chapter(&mut self) {
        self.chapters.push(Vec::new());
    }

    /// Notes what became of a step, and says whether the operator lives on.
    fn then(&mut self, step: &Step, result: &Result<(), StepError>) -> Then {
        // Refusals are no effects: how many there are depends on the clock.
        if result.is_err() {
            return Then::GoOn;
        }
        let chapter = self.chapters.last_mut().unwrap();
        chapter.push(format!("{} {}", step.kind(), step.member()));
        let effect = chapter.len();
        if self.dies(effect) { Then::Crash } else { Then::GoOn }
    }
}

/// What a run ends in, as far as it must not depend on where the operator died.
#[derive(Debug, PartialEq, Eq)]
struct End<T> {
    processes: usize,
    draining: usize,
    key: Option<String>,
    /// What the story was about.
    subject: T,
}

/// Writes what has to be there at the end.
async fn put_key(world: &World) {
    let mut client = connect(&world.incarnations[0].client_url).await.unwrap();
    client.put("kept", "through it all", None).await.unwrap();
}

impl<T> End<T> {
    fn expected(subject: T) -> Self {
        Self { processes: 3, draining: 0, key: Some("through it all".into()), subject }
    }

    async fn of(up: &Up, world: &World, subject: T) -> Self {
        let mut client = connect(&world.incarnations[0].client_url).await.unwrap();
        let read = client.get("kept", None).await.unwrap();
        Self {
            processes: up.processes().len(),
            draining: world.incarnations.iter().filter(|one| one.draining.is_some()).count(),
            key: read.kvs().first().map(|kv| kv.value_str().unwrap().to_owned()),
            subject,
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Resized {
    voters: usize,
    learners: usize,
    folders: usize,
    replaced_is_gone: bool,
}

/// One run: three members, five, three again, and one of them replaced.
fn resize(binary: &Binary, story: &mut Story) -> End<Resized> {
    let up = Up::prepare(binary, 3);
    runtime().block_on(async {
        let mut replaced = String::new();
        let mut world = None;
        for chapter in ["form", "grow", "shrink", "replace"] {
            let size = if chapter == "grow" { 5 } else { 3 };
            up.write_manifest(&format!("{{size: {size}, version: {}}}", binary.version));
            if chapter == "replace" {
                let last: &World = world.as_ref().unwrap();
                let leads = |one: &&Incarnation| {
                    one.report.as_ref().is_some_and(|report| report.leader == Some(report.id))
                };
                // The leader, so that the hand-over is one of the effects.
                replaced = last.incarnations.iter().find(leads).unwrap().name.0.clone();
                fs::write(up.member_dir(&replaced).join("replace.request"), "now\n").unwrap();
            }
            story.next_chapter();
            let after = drive(
                &up,
                brisk(),
                CHAPTER_TIMEOUT,
                |_, step, result| story.then(step, result),
                |world, decision| {
                    settled(size)(world, decision)
                        && !world.incarnations.iter().any(|one| one.name.0 == replaced)
                },
            )
            .await;
            if chapter == "form" {
                put_key(&after).await;
            }
            world = Some(after);
        }
        let world = world.unwrap();
        let Membership::Known(list) = &world.membership else { panic!("no member list") };
        let reserved = || story.chapters.iter().flatten().filter(|one| one.starts_with("Reserve"));
        let names: BTreeSet<_> = reserved().collect();
        assert_eq!(names.len(), reserved().count(), "{:?}", story.chapters);
        let resized = Resized {
            voters: list.iter().filter(|one| !one.learner).count(),
            learners: list.iter().filter(|one| one.learner).count(),
            folders: folders(&up.dir()).len(),
            replaced_is_gone: !up.member_dir(&replaced).exists(),
        };
        End::of(&up, &world, resized).await
    })
}

#[derive(Debug, PartialEq, Eq)]
struct Rolled {
    /// The version and the snapshot count of each member's process.
    members: Vec<(String, bool)>,
    /// Whether the data of before each change are kept.
    snapshots: bool,
}

/// One run: a minor version up together with a flag, another one up, and down again. The story begins once the cluster formed.
fn roll([first, second, third]: &[Binary; 3], story: &mut Story) -> End<Rolled> {
    let mut up = Up::prepare(first, 3);
    up.others = vec![second.clone(), third.clone()];
    runtime().block_on(async {
        let mut world = drive(&up, brisk(), CHAPTER_TIMEOUT, |_, _, _| Then::GoOn, settled(3)).await;
        put_key(&world).await;
        for binary in [second, third, second] {
            let spec = format!("{{size: 3, version: {}, etcd: {{snapshotCount: 5000}}}}", binary.version);
            up.write_manifest(&spec);
            let followed = |world: &World| world.incarnations.iter().all(|one| one.version == binary.version);
            let mut at_rest = settled(3);
            let done = |world: &World, decision: &Decision| at_rest(world, decision) && followed(world);
            story.next_chapter();
            world =
                drive(&up, brisk(), CHAPTER_TIMEOUT, |_, step, result| story.then(step, result), done).await;
        }
        let line = |name: &str| fs::read(format!("/proc/{}/cmdline", up.member_pid(name).unwrap())).unwrap();
        let flagged = |name: &str| String::from_utf8_lossy(&line(name)).contains("--snapshot-count=5000");
        let member = |one: &Incarnation| (one.report.as_ref().unwrap().version.clone(), flagged(&one.name.0));
        let kept = |minor: &&str| up.dir().join(format!("snapshots/before-{minor}.db")).exists();
        let rolled = Rolled {
            members: world.incarnations.iter().map(member).collect(),
            snapshots: ["3.6", "3.7"].iter().all(kept),
        };
        End::of(&up, &world, rolled).await
    })
}

#[derive(Debug, PartialEq, Eq)]
struct Moved {
    /// How many authorities of each side there are after the chapters under TLS.
    authorities: Vec<[usize; 2]>,
    rotated: bool,
}

/// One run: to TLS, new authorities, back to plain text. The story begins once the cluster formed.
fn relocate(binary: &Binary, story: &mut Story) -> End<Moved> {
    const PLAIN: &str = "tls: {peer: {mode: Disabled}, client: {mode: Disabled}}";
    const SECURED: &str = "tls: {peer: {mode: Managed}, client: {mode: Managed}}";
    let up = Up::prepare(binary, 3);
    let write = |tls: &str| up.write_manifest(&format!("{{size: 3, version: {}, {tls}}}", binary.version));
    write(PLAIN);
    let policy = || Policy { spread: Duration::from_secs(1), ..brisk() };
    runtime().block_on(async {
        let mut world = drive(&up, policy(), CHAPTER_TIMEOUT, |_, _, _| Then::GoOn, settled(3)).await;
        put_key(&world).await;
        let (mut authorities, mut issuers) = (Vec::new(), Vec::new());
        for (tls, listen) in [(SECURED, Listen::Tls), (SECURED, Listen::Tls), (PLAIN, Listen::Plain)] {
            let rotates = issuers.len() == 1;
            write(tls);
            if rotates {
                let now = format!("{}\n", jiff::Timestamp::now());
                fs::write(up.dir().join("rotate-certificates.request"), now).unwrap();
            }
            let old = issuers.last().cloned();
            let listens = |world: &World| {
                let there =
                    |one: &Incarnation| Side::ALL.map(|side| one.transport.get(side).listen) == [listen; 2];
                world.incarnations.iter().all(there)
            };
            let issuer = |world: &World| Side::ALL.map(|side| world.certificates.get(side).issuer.clone());
            let signed =
                |world: &World| !rotates || old.iter().flatten().all(|old| !issuer(world).contains(old));
            let mut at_rest = settled(3);
            let done = |world: &World, decision: &Decision| {
                at_rest(world, decision) && listens(world) && signed(world)
            };
            story.next_chapter();
            world =
                drive(&up, policy(), CHAPTER_TIMEOUT, |_, step, result| story.then(step, result), done).await;
            if listen == Listen::Tls {
                authorities.push(Side::ALL.map(|side| world.certificates.get(side).authorities.len()));
            }
            issuers.push(issuer(&world));
        }
        End::of(&up, &world, Moved { authorities, rotated: issuers[0] != issuers[1] }).await
    })
}

#[test]
fn the_operator_dies_after_its_nth_effect_of_moves_to_tls_and_back() {
    let binary = binary(Minor::V3_6);
    let expected = Moved { authorities: vec![[1, 1]; 2], rotated: true };
    for_every_effect(expected, |story| relocate(&binary, story));
}

#[test]
fn the_operator_dies_after_its_nth_effect_of_upgrades_and_a_downgrade() {
    let binaries = Minor::ALL.map(binary);
    let expected = Rolled { members: vec![(binaries[1].version.to_string(), true); 3], snapshots: true };
    for_every_effect(expected, |story| roll(&binaries, story));
}

#[test]
fn the_operator_dies_after_its_nth_effect_for_every_n() {
    let binary = binary(Minor::V3_6);
    let expected = Resized { voters: 3, learners: 0, folders: 3, replaced_is_gone: true };
    for_every_effect(expected, |story| resize(&binary, story));
}

/// The effects of changing one member that leads: it is drained, hands over, is made anew, starts and is told of again.
const ONE_ROLL: usize = 5;

/// Runs a story undisturbed, then with lives that end after other effects in each run, until each effect of each chapter was
/// the last of a life.
fn for_every_effect<T: std::fmt::Debug + PartialEq + Sync>(
    expected: T,
    run: impl Fn(&mut Story) -> End<T> + Sync,
) {
    let expected = &End::expected(expected);
    let began = Instant::now();
    let mut undisturbed = Story::new(None);
    assert_eq!(run(&mut undisturbed), *expected);
    println!("undisturbed: {:?} in {:.0?}", undisturbed.chapters, began.elapsed());
    let effects: Vec<_> = undisturbed.chapters.iter().map(Vec::len).collect();
    let (run, undisturbed) = (&run, &undisturbed);
    std::thread::scope(|scope| {
        for first in 1..=LIFE {
            scope.spawn(move || {
                let mut story = Story::new(Some(first));
                let end = run(&mut story);
                assert_eq!(
                    end, *expected,
                    "died after effect {first} and each {LIFE} more of {:?}",
                    story.chapters
                );
                for (chapter, usual) in story.chapters.iter().zip(&undisturbed.chapters) {
                    let has =
                        |effects: &[String], kind| effects.iter().any(|effect| effect.starts_with(kind));
                    // The two sides of a rotation may share the roll of a member, or need one each.
                    let shared = if has(chapter, "UseAuthority") { ONE_ROLL } else { 0 };
                    // No downgrade is enabled and taken back for members that have taken their raft snapshots by themselves.
                    let spared =
                        if has(usual, "CancelDowngrade") && !has(chapter, "CancelDowngrade") { 2 } else { 0 };
                    let last = (1..=usual.len() - shared - spared).rfind(|effect| story.dies(*effect));
                    assert!(last <= Some(chapter.len()), "no death after effect {last:?} of {chapter:?}");
                }
            });
        }
    });
    println!("died after each of {effects:?} effects; all in {:.0?}", began.elapsed());
}
