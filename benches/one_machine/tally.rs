//! What happens to a cluster under load, beside the same load without any change.

use std::{
    thread::sleep,
    time::{Duration, Instant},
};

use super::{
    common::{
        load::{Load, Outcome},
        readiness::Watch,
        up::Up,
    },
    report::{Report, ms, quantile, several},
};

/// Puts a second.
pub const RATE: u32 = 200;
/// How long the load runs without any change.
const BASELINE: Duration = Duration::from_secs(15);
/// How long the load runs before a change and after it: what comes late belongs to the change too.
pub const AROUND: Duration = Duration::from_secs(2);
/// Rest between two changes, longer than Quorate's own between two disruptions, so that none waits for the last one.
pub const REST: Duration = Duration::from_secs(4);

/// How long a change took, what came of the load, and what it cost the cluster.
pub type Run = (Duration, Outcome, Price);

/// Makes a change while the load runs.
pub fn under_load(up: &Up, change: impl FnOnce(&Up)) -> Run {
    let (load, till) = (Load::start(&up.dir(), RATE), Till::open(up));
    sleep(AROUND);
    let began = Instant::now();
    change(up);
    let took = began.elapsed();
    sleep(AROUND);
    let price = till.close(up);
    (took, load.finish(), price)
}

/// A table: a row for each kind of change, after that of the load without any.
#[derive(Default)]
pub struct Rows {
    pub baseline: Tally,
    pub changes: Vec<(String, Tally)>,
}

impl Rows {
    /// Adds a run in which nothing is changed.
    pub fn without_change(&mut self, up: &Up) {
        let (load, till) = (Load::start(&up.dir(), RATE), Till::open(up));
        sleep(BASELINE);
        let price = till.close(up);
        self.baseline.add((BASELINE, load.finish(), price));
    }

    /// Adds one run to the row of that name, which is made if it is the first.
    pub fn add(&mut self, name: &str, run: Run) {
        eprintln!("{name}: {}", run.1);
        let at = self.changes.iter().position(|(known, _)| known == name).unwrap_or_else(|| {
            self.changes.push((name.to_owned(), Tally::default()));
            self.changes.len() - 1
        });
        self.changes[at].1.add(run);
    }

    pub fn tell(&self, report: &mut Report, title: &str) {
        let mut rows = vec![self.baseline.row("no change", &self.baseline)];
        rows.extend(self.changes.iter().map(|(name, tally)| tally.row(name, &self.baseline)));
        report.table(&std::iter::once(title).chain(HEAD).collect::<Vec<_>>(), &rows);
    }
}

/// All runs of one row.
#[derive(Default)]
pub struct Tally {
    pub took: Vec<Duration>,
    pub gaps: Vec<Duration>,
    pub puts: usize,
    pub first_failed: usize,
    pub failed: usize,
    pub lost: usize,
    prices: Vec<Price>,
}

/// What a change cost the cluster.
#[derive(Clone, Copy)]
pub struct Price {
    /// By how much the raft term rose.
    pub terms: i64,
    /// The fewest members that called themselves ready at once.
    pub ready: i64,
}

/// Watches what a change costs.
struct Till {
    watch: Watch,
    term: Option<i64>,
}

impl Till {
    fn open(up: &Up) -> Self {
        Self { watch: Watch::begin(up), term: up.status().term }
    }

    fn close(self, up: &Up) -> Price {
        let terms = up.status().term.zip(self.term).map_or(0, |(now, before)| now - before);
        Price { terms, ready: self.watch.lowest().own }
    }
}

impl Tally {
    fn add(&mut self, (took, outcome, price): Run) {
        self.took.push(took);
        self.prices.push(price);
        self.gaps.extend(outcome.gaps());
        self.puts += outcome.puts;
        self.first_failed += outcome.first_failed;
        self.failed += outcome.failed;
        self.lost += outcome.lost;
    }

    /// The longest time without an acknowledged put, of all runs.
    pub fn longest(&self) -> Duration {
        self.gaps.iter().max().copied().unwrap_or_default()
    }

    /// What [`HEAD`] names, beside what it is without any change.
    fn row(&self, name: &str, baseline: &Self) -> Vec<String> {
        let beside = |own: Duration, quiet: Duration| {
            format!("{} ({:.1}×)", ms(own), own.as_secs_f64() / quiet.as_secs_f64().max(1e-6))
        };
        let at = |part| beside(quantile(&self.gaps, part), quantile(&baseline.gaps, part));
        let worst = |of: fn(&Price) -> i64| self.prices.iter().map(of).min().unwrap_or_default();
        vec![
            name.to_owned(),
            several(&self.took),
            at(0.5),
            at(0.99),
            beside(self.longest(), baseline.longest()),
            self.puts.to_string(),
            format!("{} / {}", self.first_failed, self.failed),
            self.lost.to_string(),
            format!("+{}", -worst(|price| -price.terms)),
            worst(|price| price.ready).to_string(),
        ]
    }
}

/// The columns of [`Tally::row`], after the first.
const HEAD: [&str; 9] = [
    "took",
    "gap p50",
    "gap p99",
    "longest gap",
    "puts",
    "failed: first try / after one retry",
    "lost",
    "raft term",
    "fewest ready",
];
