//! Crashes the operator after every successful step of an operation on real etcd, and checks that the
//! restarted operator always reaches the same final state. Covers bootstrap, scaling from 3 to 5 and back,
//! member replacement, upgrades, a downgrade, enabling and disabling TLS, and CA rotation.
//!
//! A crash after every step takes seven clusters, so the gate runs only one of them.

use std::{
    collections::BTreeSet,
    fs,
    time::{Duration, Instant},
};

use quorate_plan::{
    Decision, Member, Membership, Policy, Side, Step, World, transport::Listen, version::Minor,
};
use quorate_reconciler::StepError;
use quorate_test::{
    etcd::{Binary, binary},
    in_process::{AfterStep, drive, fast_policy, member_dirs, runtime, settled},
    load::connect,
    tag,
    up::Up,
};

/// The number of successful steps between two crashes. It exceeds the steps needed to change one member, so
/// that the operator makes progress between crashes. It is also the number of runs, each with its own offset.
const CRASH_INTERVAL: usize = 6;
const PHASE_TIMEOUT: Duration = Duration::from_secs(180);

/// Records the successful steps of a scenario by phase. A phase begins when the previous one has settled.
struct Scenario {
    /// The operator first crashes after this step of each phase (counted from 1), and then after every
    /// [`CRASH_INTERVAL`] steps.
    first_crash: Option<usize>,
    phases: Vec<Vec<String>>,
}

impl Scenario {
    fn new(first_crash: Option<usize>) -> Self {
        Self { first_crash, phases: Vec::new() }
    }

    /// Returns whether the operator crashes after the step with this number.
    fn crashes_after(&self, effect: usize) -> bool {
        self.first_crash
            .is_some_and(|first| effect >= first && (effect - first).is_multiple_of(CRASH_INTERVAL))
    }

    fn next_phase(&mut self) {
        self.phases.push(Vec::new());
    }

    /// Records a successful step, and returns whether the operator crashes or continues.
    fn then(&mut self, step: &Step, result: &Result<(), StepError>) -> AfterStep {
        // Failed steps are not counted, because their number depends on timing.
        if result.is_err() {
            return AfterStep::Continue;
        }
        let phase = self.phases.last_mut().unwrap();
        phase.push(format!("{} {}", step.kind(), step.member()));
        let effect = phase.len();
        if self.crashes_after(effect) {
            AfterStep::Crash
        } else {
            AfterStep::Continue
        }
    }
}

/// The part of a run's final state that must not depend on where the operator crashed.
#[derive(Debug, PartialEq, Eq)]
struct FinalState<T> {
    processes: usize,
    draining: usize,
    key: Option<String>,
    /// The state that is specific to the scenario.
    subject: T,
}

/// Writes the key that must survive the scenario.
async fn put_key(world: &World) {
    let mut client = connect(&world.members[0].client_url).await.unwrap();
    client.put("kept", "through it all", None).await.unwrap();
}

impl<T> FinalState<T> {
    fn expected(subject: T) -> Self {
        Self { processes: 3, draining: 0, key: Some("through it all".into()), subject }
    }

    async fn read(up: &Up, world: &World, subject: T) -> Self {
        let mut client = connect(&world.members[0].client_url).await.unwrap();
        let read = client.get("kept", None).await.unwrap();
        Self {
            processes: up.processes().len(),
            draining: world.members.iter().filter(|member| member.draining.is_some()).count(),
            key: read.kvs().first().map(|kv| kv.value_str().unwrap().to_owned()),
            subject,
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
struct Resized {
    voters: usize,
    learners: usize,
    dirs: usize,
    replaced_is_gone: bool,
}

impl Resized {
    const EXPECTED: Self = Self { voters: 3, learners: 0, dirs: 3, replaced_is_gone: true };
}

/// Bootstraps three members, scales to five and back to three, and replaces a member.
fn resize(binary: &Binary, scenario: &mut Scenario) -> FinalState<Resized> {
    let up = Up::prepare(binary, 3);
    runtime().block_on(async {
        let mut replaced = String::new();
        let mut world = None;
        for phase in ["form", "grow", "shrink", "replace"] {
            let size = if phase == "grow" { 5 } else { 3 };
            up.write_manifest(&format!("{{size: {size}, version: {}}}", binary.version));
            if phase == "replace" {
                let last: &World = world.as_ref().unwrap();
                let leads = |member: &&Member| {
                    member.report.as_ref().is_some_and(|report| report.leader == Some(report.id))
                };
                // Replace the leader, so that the steps include a leadership transfer.
                replaced = last.members.iter().find(leads).unwrap().name.0.clone();
                fs::write(up.member_dir(&replaced).join("replace.request"), "now\n").unwrap();
            }
            scenario.next_phase();
            let after = drive(
                &up,
                fast_policy(),
                PHASE_TIMEOUT,
                |_, step, result| scenario.then(step, result),
                |world, decision| {
                    settled(size)(world, decision)
                        && !world.members.iter().any(|member| member.name.0 == replaced)
                },
            )
            .await;
            if phase == "form" {
                put_key(&after).await;
            }
            world = Some(after);
        }
        let world = world.unwrap();
        let Membership::Known(list) = &world.membership else {
            panic!("no member list")
        };
        let reserved = || scenario.phases.iter().flatten().filter(|effect| effect.starts_with("Reserve"));
        let names: BTreeSet<_> = reserved().collect();
        assert_eq!(names.len(), reserved().count(), "{:?}", scenario.phases);
        let resized = Resized {
            voters: list.iter().filter(|member| !member.learner).count(),
            learners: list.iter().filter(|member| member.learner).count(),
            dirs: member_dirs(&up.dir()).len(),
            replaced_is_gone: !up.member_dir(&replaced).exists(),
        };
        FinalState::read(&up, &world, resized).await
    })
}

#[derive(Debug, PartialEq, Eq)]
struct Rolled {
    /// Each member's version, and whether its process has the new `--snapshot-count` flag.
    members: Vec<(String, bool)>,
    /// Whether the snapshots taken before each version change exist.
    snapshots: bool,
}

impl Rolled {
    fn expected([_, second, _]: &[Binary; 3]) -> Self {
        Self { members: vec![(second.version.to_string(), true); 3], snapshots: true }
    }
}

/// Upgrades by one minor version while changing a flag, upgrades again, and downgrades. Crashes begin after
/// the cluster has formed.
fn roll([first, second, third]: &[Binary; 3], scenario: &mut Scenario) -> FinalState<Rolled> {
    let mut up = Up::prepare(first, 3);
    up.others = vec![second.clone(), third.clone()];
    runtime().block_on(async {
        let mut world =
            drive(&up, fast_policy(), PHASE_TIMEOUT, |_, _, _| AfterStep::Continue, settled(3)).await;
        put_key(&world).await;
        for binary in [second, third, second] {
            let spec = format!("{{size: 3, version: {}, etcd: {{snapshotCount: 5000}}}}", binary.version);
            up.write_manifest(&spec);
            let followed =
                |world: &World| world.members.iter().all(|member| member.version == binary.version);
            let mut is_settled = settled(3);
            let done = |world: &World, decision: &Decision| is_settled(world, decision) && followed(world);
            scenario.next_phase();
            world =
                drive(&up, fast_policy(), PHASE_TIMEOUT, |_, step, result| scenario.then(step, result), done)
                    .await;
        }
        let line = |name: &str| fs::read(format!("/proc/{}/cmdline", up.member_pid(name).unwrap())).unwrap();
        let flagged = |name: &str| String::from_utf8_lossy(&line(name)).contains("--snapshot-count=5000");
        let member = |observed: &Member| {
            (observed.report.as_ref().unwrap().version.clone(), flagged(&observed.name.0))
        };
        let is_kept = |minor: &&str| up.dir().join(format!("snapshots/before-{minor}.db")).exists();
        let rolled = Rolled {
            members: world.members.iter().map(member).collect(),
            snapshots: ["3.6", "3.7"].iter().all(is_kept),
        };
        FinalState::read(&up, &world, rolled).await
    })
}

#[derive(Debug, PartialEq, Eq)]
struct TlsSwitched {
    /// The number of peer CAs and client CAs after each phase with TLS.
    authorities: Vec<[usize; 2]>,
    rotated: bool,
}

/// Enables TLS, rotates the CAs, and disables TLS. Crashes begin after the cluster has formed.
fn switch_tls(binary: &Binary, scenario: &mut Scenario) -> FinalState<TlsSwitched> {
    const PLAIN: &str = "tls: {peer: {mode: Disabled}, client: {mode: Disabled}}";
    const SECURED: &str = "tls: {peer: {mode: Managed}, client: {mode: Managed}}";
    let up = Up::prepare(binary, 3);
    let write = |tls: &str| up.write_manifest(&format!("{{size: 3, version: {}, {tls}}}", binary.version));
    write(PLAIN);
    let policy = || Policy { propagation_delay: Duration::from_secs(1), ..fast_policy() };
    runtime().block_on(async {
        let mut world = drive(&up, policy(), PHASE_TIMEOUT, |_, _, _| AfterStep::Continue, settled(3)).await;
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
                    |member: &Member| Side::ALL.map(|side| member.transport.get(side).listen) == [listen; 2];
                world.members.iter().all(there)
            };
            let issuer = |world: &World| Side::ALL.map(|side| world.certificates.get(side).issuer.clone());
            let signed =
                |world: &World| !rotates || old.iter().flatten().all(|old| !issuer(world).contains(old));
            let mut is_settled = settled(3);
            let done = |world: &World, decision: &Decision| {
                is_settled(world, decision) && listens(world) && signed(world)
            };
            scenario.next_phase();
            world = drive(&up, policy(), PHASE_TIMEOUT, |_, step, result| scenario.then(step, result), done)
                .await;
            if listen == Listen::Tls {
                authorities.push(Side::ALL.map(|side| world.certificates.get(side).authorities.len()));
            }
            issuers.push(issuer(&world));
        }
        FinalState::read(&up, &world, TlsSwitched { authorities, rotated: issuers[0] != issuers[1] }).await
    })
}

#[tag(soak, heavy)]
#[test]
fn tls_changes_survive_a_crash_after_every_step() {
    let binary = binary(Minor::V3_6);
    let expected = TlsSwitched { authorities: vec![[1, 1]; 2], rotated: true };
    crash_after_every_step(expected, |scenario| switch_tls(&binary, scenario));
}

#[tag(soak, heavy)]
#[test]
fn version_changes_survive_a_crash_after_every_step() {
    let binaries = Minor::ALL.map(binary);
    crash_after_every_step(Rolled::expected(&binaries), |scenario| roll(&binaries, scenario));
}

#[tag(gate, slow)]
#[test]
fn version_changes_survive_repeated_crashes() {
    let binaries = Minor::ALL.map(binary);
    crash_repeatedly(Rolled::expected(&binaries), |scenario| roll(&binaries, scenario));
}

#[tag(soak, heavy)]
#[test]
fn membership_changes_survive_a_crash_after_every_step() {
    let binary = binary(Minor::V3_6);
    crash_after_every_step(Resized::EXPECTED, |scenario| resize(&binary, scenario));
}

#[tag(gate)]
#[test]
fn membership_changes_survive_repeated_crashes() {
    let binary = binary(Minor::V3_6);
    crash_repeatedly(Resized::EXPECTED, |scenario| resize(&binary, scenario));
}

/// Runs a scenario once, with one of the offsets of [`crash_after_every_step`].
fn crash_repeatedly<T: std::fmt::Debug + PartialEq>(
    expected: T,
    run: impl Fn(&mut Scenario) -> FinalState<T>,
) {
    const FIRST_CRASH: usize = 2;

    let mut scenario = Scenario::new(Some(FIRST_CRASH));
    let end = run(&mut scenario);

    assert_eq!(end, FinalState::expected(expected), "{:?}", scenario.phases);
    for phase in &scenario.phases {
        assert!(phase.len() >= FIRST_CRASH, "no crash in {phase:?}");
    }
}

/// The number of steps that update the leader: drain, transfer leadership, recreate, start and undrain.
const LEADER_UPDATE_STEPS: usize = 5;

/// Runs a scenario without crashes, and then once for each crash offset, so that the operator crashes after
/// every step of every phase in some run.
fn crash_after_every_step<T: std::fmt::Debug + PartialEq + Sync>(
    expected: T,
    run: impl Fn(&mut Scenario) -> FinalState<T> + Sync,
) {
    let expected = &FinalState::expected(expected);
    let start = Instant::now();
    let mut baseline = Scenario::new(None);
    assert_eq!(run(&mut baseline), *expected);
    println!("without crashes: {:?} in {:.0?}", baseline.phases, start.elapsed());
    let effects: Vec<_> = baseline.phases.iter().map(Vec::len).collect();
    let (run, baseline) = (&run, &baseline);
    std::thread::scope(|scope| {
        for first in 1..=CRASH_INTERVAL {
            scope.spawn(move || {
                let mut scenario = Scenario::new(Some(first));
                let end = run(&mut scenario);
                assert_eq!(
                    end, *expected,
                    "crashed after step {first} and then every {CRASH_INTERVAL} steps of {:?}",
                    scenario.phases
                );
                for (phase, usual) in scenario.phases.iter().zip(&baseline.phases) {
                    let has =
                        |effects: &[String], kind| effects.iter().any(|effect| effect.starts_with(kind));
                    // The peer and client CA rotations may share a member's restart, or need one each.
                    let shared = if has(phase, "UseAuthority") {
                        LEADER_UPDATE_STEPS
                    } else {
                        0
                    };
                    // The downgrade is not enabled and canceled if the members already took raft snapshots.
                    let skipped = if has(usual, "CancelDowngrade") && !has(phase, "CancelDowngrade") {
                        2
                    } else {
                        0
                    };
                    let last =
                        (1..=usual.len() - shared - skipped).rfind(|effect| scenario.crashes_after(*effect));
                    assert!(last <= Some(phase.len()), "no crash after step {last:?} of {phase:?}");
                }
            });
        }
    });
    println!("crashed after each of {effects:?} steps; total time {:.0?}", start.elapsed());
}
