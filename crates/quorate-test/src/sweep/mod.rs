//! Crosses each operation with each lasting fault, on one member and on all, against real components.
//!
//! | Variable | Meaning |
//! | --- | --- |
//! | `QUORATE_SWEEP_CELLS` | The cells to run instead of the selection, such as `Move/FullDisk/One,IoError`. `One,All` runs every cell. |
//! | `QUORATE_BENCH_PROGRAM` | Another build of `quorate`. |

mod checks;
pub mod probes;
mod table;

use std::{
    any::Any,
    collections::{BTreeMap, BTreeSet},
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    sync::Mutex,
    thread,
    time::{Duration, Instant},
};

use quorate_plan::status::ClusterStatus;

pub use self::{
    checks::{Member, Observation, State},
    table::{Cell, Fault, Operation, Scope},
};
use crate::{MILLIS, seed};

/// Which of a platform's cells run.
#[derive(Debug, Clone, Copy)]
pub enum Selection<'c> {
    Fixed(&'c [Cell]),
    /// This many cells, which [`seed`] chooses.
    Sample(usize),
    All,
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
pub fn run<S: Subject>(selection: Selection<'_>) {
    let cells = select_cells::<S>(selection);
    assert!(!cells.is_empty(), "no cell is selected");
    println!("cells: {}", Vec::from_iter(cells.iter().map(Cell::to_string)).join(","));

    let failed = run_cells::<S>(&cells);
    println!("{} of {} cells passed", cells.len() - failed.len(), cells.len());
    assert!(failed.is_empty(), "repeat the failed cells with QUORATE_SWEEP_CELLS={}", failed.join(","));
}

fn select_cells<S: Subject>(selection: Selection<'_>) -> Vec<Cell> {
    let mut cells = applicable_cells::<S>();
    if let Ok(patterns) = std::env::var("QUORATE_SWEEP_CELLS") {
        cells.retain(|cell| cell.matches(&patterns));
        return cells;
    }

    match selection {
        Selection::Fixed(fixed) => {
            for cell in fixed {
                assert_eq!(S::exclusion(*cell), None, "{cell} is excluded");
            }
            fixed.to_vec()
        }
        Selection::Sample(count) => {
            cells.sort_by_cached_key(|cell| cell.rank(seed()));
            cells.truncate(count);
            cells
        }
        Selection::All => cells,
    }
}

/// Returns the cells that a platform does not exclude, and prints why it excludes the others.
fn applicable_cells<S: Subject>() -> Vec<Cell> {
    let mut cells = Vec::new();
    let mut excluded = BTreeMap::<_, usize>::new();
    for cell in Cell::all() {
        match S::exclusion(cell) {
            Some(reason) => *excluded.entry(reason).or_default() += 1,
            None => cells.push(cell),
        }
    }

    for (reason, count) in excluded {
        println!("excluded {count} cells: {reason}");
    }

    cells
}

/// Runs cells in parallel, and returns the names of those that failed.
fn run_cells<S: Subject>(cells: &[Cell]) -> Vec<String> {
    let pending = Mutex::new(cells.iter());
    let failed = Mutex::new(Vec::new());

    // The closure releases the lock before the cell runs.
    let next = || pending.lock().unwrap().next().copied();
    let work = || {
        while let Some(cell) = next() {
            if let Err(panic) = catch_unwind(|| run_cell::<S>(cell)) {
                println!("FAILED {cell}: {}", panic_message(&*panic).lines().next().unwrap_or_default());
                failed.lock().unwrap().push(cell.to_string());
            }
        }
    };

    thread::scope(|scope| {
        for _ in 0..S::PARALLEL {
            scope.spawn(work);
        }
    });
    failed.into_inner().unwrap()
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    match panic.downcast_ref::<String>() {
        Some(message) => message,
        None => panic.downcast_ref::<&str>().copied().unwrap_or_default(),
    }
}

/// Runs one cell, and panics if it fails.
fn run_cell<S: Subject>(cell: Cell) {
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
        let outcome = self.watch_during_fault(&phrases, refusal.as_deref().unwrap_or_default());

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

    /// Waits until the operation completes or Quorate names the fault, and follows Quorate's advice. `refusal` is the
    /// output of the operation's command, if that has failed.
    fn watch_during_fault(&mut self, phrases: &[String], refusal: &str) -> String {
        let full_report = |now: &Observation| format!("{refusal}\n{}", now.report);
        let may_stay_down = S::is_unforeseeable(self.cell) || self.cell.operation == Operation::Uninstall;

        self.watch(|now| {
            if let Some(problem) = describe_stranded_voter(now, may_stay_down) {
                return Some(problem);
            }
            if line_with_any(&full_report(now), phrases).is_none() {
                return Some(format!("Quorate reports none of {phrases:?}"));
            }
            None
        });
        if self.last.is_done {
            return "completed despite the fault".to_owned();
        }

        let report = full_report(&self.last);
        for command in advice(&report) {
            self.subject.follow(command);
            self.watch(|now| describe_stranded_voter(now, may_stay_down));
        }

        line_with_any(&report, phrases).unwrap_or_default().to_owned()
    }

    /// Observes until the operation is done, or until the members stay unchanged and there is no `problem`.
    fn watch(&mut self, problem: impl Fn(&Observation) -> Option<String>) {
        let start = Instant::now();
        let mut changed = Instant::now();
        loop {
            let has_changed = self.observe();
            if has_changed {
                changed = Instant::now();
            }

            let problem = problem(&self.last);
            let is_waiting = problem.is_none() && changed.elapsed() >= S::QUIET;
            if self.last.is_done || is_waiting {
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

fn describe_stranded_voter(now: &Observation, may_stay_down: bool) -> Option<String> {
    if may_stay_down {
        return None;
    }

    let stopped = now.voters().find(|voter| voter.state == State::Stopped)?;
    Some(format!("Quorate stopped {}, which stays down", stopped.name))
}

/// Returns the first line of a report that contains one of the phrases, ignoring case.
fn line_with_any<'r>(report: &'r str, phrases: &[String]) -> Option<&'r str> {
    report.lines().find(|line| {
        let line = line.to_lowercase();
        phrases.iter().any(|phrase| line.contains(&phrase.to_lowercase()))
    })
}

/// Returns the quoted command lines in a report, except those with a placeholder such as `FILE`.
fn advice(report: &str) -> BTreeSet<&str> {
    let quoted = report.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
    quoted
        .filter(|text| text.starts_with("quorate ") || text.starts_with("kubectl "))
        .filter(|text| !text.split_whitespace().any(is_placeholder))
        .collect()
}

fn is_placeholder(word: &str) -> bool {
    word.ends_with("=ADDRESS") || word.chars().all(|letter| letter.is_ascii_uppercase())
}
