//! Crosses each operation with each lasting fault, on one member and on all, against real components.
//!
//! | Variable | Meaning |
//! | --- | --- |
//! | `QUORATE_SWEEP_CELLS` | The cells to run instead of the selection, such as `Move/FullDisk/One,IoError`. |
//! | `QUORATE_SWEEP_SEED` | The seed that selects and orders the cells. The default is random. |
//! | `QUORATE_BENCH_PROGRAM` | Another build of `quorate`. |

mod checks;
pub mod probes;
mod selection;
mod table;

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{BuildHasher, RandomState},
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::Mutex,
    thread,
    time::{Duration, Instant},
};

use quorate_plan::status::ClusterStatus;

pub use self::{
    checks::{Member, Observation, State},
    selection::covering,
    table::{Cell, Fault, Operation, Scope},
};
use crate::MILLIS;

/// Which of a platform's cells run.
#[derive(Debug, Clone, Copy)]
pub enum Selection {
    All,
    /// Every operation and every fault at least once. See [`covering`].
    Covering,
}

/// The cluster of one cell. Dropping it removes the fault and the cluster.
pub trait Subject: Sized {
    /// How many cells run at once.
    const PARALLEL: usize = 1;
    /// How long the members must stay unchanged before Quorate is considered to be waiting.
    const QUIET: Duration = Duration::from_secs(10);
    /// How long a phase may last without a change of the members. It detects hangs and is not a speed limit.
    const TIMEOUT: Duration = Duration::from_secs(180);

    /// Returns why a cell makes no sense on this platform.
    fn exclusion(cell: Cell) -> Option<&'static str>;

    /// Returns whether the fault can show only after a member has been stopped, so that this member stays down.
    fn is_unforeseeable(_: Cell) -> bool {
        false
    }

    /// Prepares what the operation starts from: usually three ready members with some keys.
    fn set_up(cell: Cell) -> Self;

    /// Starts the fault and asserts that it is in effect, because a cell also passes if its operation completes.
    /// Returns phrases of which any one names the fault, ignoring case.
    fn inject(&mut self) -> Vec<String>;

    /// Requests the operation. The error is the output of a failed command, which is repeated after the fault.
    fn begin(&mut self) -> Result<(), String>;

    fn observe(&mut self) -> Observation;

    /// Runs a `quorate` or `kubectl` command line that Quorate has advised. The command may fail.
    fn follow(&mut self, advice: &str);

    fn remove_fault(&mut self);

    /// Asserts that the members serve the keys from [`Self::set_up`].
    fn check_keys(&mut self);

    /// Returns logs that help to explain a failure.
    fn diagnostics(&self) -> String;
}

/// Returns the messages of a status, one on each line.
pub fn messages(status: &ClusterStatus) -> String {
    let conditions = status.conditions.iter().map(|condition| condition.message.clone());
    let members = status.members.iter().filter_map(|member| member.message.clone());
    conditions.chain(members).map(|message| message + "\n").collect()
}

/// Runs the selected cells. Panics at the end if any cell has failed.
pub fn run<S: Subject>(selection: Selection) {
    let seed = match std::env::var("QUORATE_SWEEP_SEED") {
        Ok(text) => text.parse::<u64>().expect("QUORATE_SWEEP_SEED is a number"),
        Err(_) => RandomState::new().hash_one(0_u8) % 1_000_000,
    };
    let (mut cells, mut excluded) = (Vec::new(), BTreeMap::<_, usize>::new());
    for cell in Cell::shuffled(seed) {
        match S::exclusion(cell) {
            Some(reason) => *excluded.entry(reason).or_default() += 1,
            None => cells.push(cell),
        }
    }
    excluded
        .iter()
        .for_each(|(reason, count)| println!("excluded {count} cells: {reason}"));
    match (std::env::var("QUORATE_SWEEP_CELLS"), selection) {
        (Ok(patterns), _) => cells.retain(|cell| cell.matches(&patterns)),
        (Err(_), Selection::Covering) => cells = covering(seed, |cell| S::exclusion(cell).is_none()),
        (Err(_), Selection::All) => {}
    }
    assert!(!cells.is_empty(), "no cell is selected");
    println!("QUORATE_SWEEP_SEED={seed}: {}", Vec::from_iter(cells.iter().map(Cell::to_string)).join(","));
    let (pending, failed) = (Mutex::new(cells.iter()), Mutex::new(Vec::new()));
    let next = || pending.lock().unwrap().next().copied();
    let work = || {
        while let Some(cell) = next() {
            if let Err(panic) = catch_unwind(|| run_cell::<S>(cell)) {
                let cause = panic
                    .downcast_ref::<String>()
                    .map(String::as_str)
                    .or(panic.downcast_ref::<&str>().copied());
                println!(
                    "FAILED {cell}: {}",
                    cause.and_then(|cause| cause.lines().next()).unwrap_or_default()
                );
                failed.lock().unwrap().push(cell.to_string());
            }
        }
    };
    thread::scope(|scope| (0..S::PARALLEL).for_each(|_| drop(scope.spawn(work))));
    let failed = failed.into_inner().unwrap();
    println!("{} of {} cells passed with seed {seed}", cells.len() - failed.len(), cells.len());
    assert!(
        failed.is_empty(),
        "repeat the run with QUORATE_SWEEP_SEED={seed}, or the failed cells with QUORATE_SWEEP_CELLS={}",
        failed.join(",")
    );
}

/// Runs one cell, and panics if it fails.
pub fn run_cell<S: Subject>(cell: Cell) {
    let start = Instant::now();
    let mut run = Run { cell, subject: S::set_up(cell), last: Observation::default(), copies: Vec::new() };
    match catch_unwind(AssertUnwindSafe(|| run.phases())) {
        Ok(outcome) => println!("passed {cell} in {:.0?}: {outcome}", start.elapsed()),
        Err(panic) => {
            let Observation { members, report, .. } = &run.last;
            println!("--- {cell}\n{}\n{members:?}\n{report}\n--- end of {cell}", run.subject.diagnostics());
            resume_unwind(panic);
        }
    }
}

struct Run<S> {
    cell: Cell,
    subject: S,
    last: Observation,
    /// The members that have served as voters.
    copies: Vec<String>,
}

impl<S: Subject> Run<S> {
    /// Returns what Quorate did about the fault.
    fn phases(&mut self) -> String {
        self.observe();
        let phrases = self.subject.inject();
        self.observe();
        let refusal = self.subject.begin().err();
        let told = |now: &Observation| format!("{}\n{}", refusal.as_deref().unwrap_or_default(), now.report);
        let names = |line: &&str| {
            phrases
                .iter()
                .any(|phrase| line.to_lowercase().contains(&phrase.to_lowercase()))
        };
        let named = |now: &Observation| told(now).lines().find(names).map(str::to_owned);
        let may_stay_down = S::is_unforeseeable(self.cell) || self.cell.operation == Operation::Uninstall;
        let stranded = |now: &Observation| {
            let stopped = now.voters().find(|voter| voter.state == State::Stopped && !may_stay_down)?;
            Some(format!("Quorate stopped {}, which stays down", stopped.name))
        };
        self.watch(|now| {
            stranded(now)
                .or_else(|| named(now).is_none().then(|| format!("Quorate reports none of {phrases:?}")))
        });
        let mut outcome = "completed despite the fault".to_owned();
        if !self.last.is_done {
            outcome = named(&self.last).unwrap_or_default();
            for command in advice(&told(&self.last)) {
                self.subject.follow(command);
                self.watch(stranded);
            }
        }
        self.subject.remove_fault();
        if refusal.is_some() {
            self.subject
                .begin()
                .unwrap_or_else(|output| panic!("the operation fails without the fault: {output}"));
        }
        self.watch(|_| Some("the cluster does not become whole after the fault".into()));
        if self.cell.operation != Operation::Uninstall {
            self.subject.check_keys();
        }
        outcome
    }

    /// Observes until the operation is done, or until the members stay unchanged and there is no `problem`.
    fn watch(&mut self, problem: impl Fn(&Observation) -> Option<String>) {
        let (start, mut changed) = (Instant::now(), Instant::now());
        loop {
            if self.observe() {
                changed = Instant::now();
            }
            let problem = problem(&self.last);
            if self.last.is_done || problem.is_none() && changed.elapsed() >= S::QUIET {
                return;
            }
            assert!(
                changed.elapsed() < S::TIMEOUT && start.elapsed() < 5 * S::TIMEOUT,
                "{}",
                problem.as_deref().unwrap_or("the members keep changing")
            );
            thread::sleep(MILLIS(200));
        }
    }

    /// Checks a new observation, and returns whether the members have changed.
    fn observe(&mut self) -> bool {
        let before = std::mem::replace(&mut self.last, self.subject.observe());
        checks::step(self.cell.operation, &self.copies, &before, &self.last);
        for voter in self.last.voters() {
            if voter.state == State::Up && !self.copies.contains(&voter.name) {
                self.copies.push(voter.name.clone());
            }
        }
        before.members != self.last.members
    }
}

/// Returns the quoted command lines in a report, except those with a placeholder such as `FILE`.
fn advice(report: &str) -> BTreeSet<&str> {
    let is_placeholder =
        |word: &str| word.ends_with("=ADDRESS") || word.chars().all(|letter| letter.is_ascii_uppercase());
    let quoted = report.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
    quoted
        .filter(|text| text.starts_with("quorate ") || text.starts_with("kubectl "))
        .filter(|text| !text.split_whitespace().any(is_placeholder))
        .collect()
}
