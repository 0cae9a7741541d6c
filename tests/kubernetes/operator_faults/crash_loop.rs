//! Runs a sequence of operator processes, each of which is killed at a write.

use std::{
    os::unix::process::ExitStatusExt,
    time::{Duration, Instant},
};

use super::{observation::Observation, operator::Operator, scenario::Scenario, script::Script};

/// How long a stage may take. The slowest needs about twenty processes, and each lists all objects again.
const STAGE_TIMEOUT: Duration = Duration::from_secs(150);

/// The minimum number of kills per stage. With fewer, the stage did not test what it was meant to.
const MIN_KILLS: usize = 4;

/// Restarts the operator after each kill, with a new script for each process.
pub struct CrashLoop<'w> {
    scenario: &'w Scenario,
    script: Box<dyn Fn(usize) -> Script>,
    current: Option<Operator>,
    runs: usize,
    killed: usize,
    writes: usize,
    faults: usize,
}

impl<'w> CrashLoop<'w> {
    /// `script` returns the script for the nth process.
    pub fn new(scenario: &'w Scenario, script: impl Fn(usize) -> Script + 'static) -> Self {
        Self { scenario, script: Box::new(script), current: None, runs: 0, killed: 0, writes: 0, faults: 0 }
    }

    /// Restarts the operator whenever it is killed, until `done` returns true, and prints the number of
    /// restarts.
    pub fn until(&mut self, description: &str, done: impl Fn(&Observation) -> bool + Send) -> Observation {
        let start = Instant::now();
        let runs = self.runs;
        let killed = self.killed;
        let writes = self.writes;

        let scenario = self.scenario;
        std::thread::scope(|scope| {
            // An observation takes longer than a process lives, and must not delay the next process.
            let observing = scope.spawn(|| scenario.until(description, STAGE_TIMEOUT, done));
            while !observing.is_finished() {
                self.keep_running();
                std::thread::sleep(Duration::from_millis(5));
            }
            let observed = observing.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));

            scenario.report(&format!(
                "{description}: {} started, {} killed, {} writes, {:.1} s",
                self.runs - runs,
                self.killed - killed,
                self.writes - writes,
                start.elapsed().as_secs_f64()
            ));
            assert!(
                self.killed - killed >= MIN_KILLS,
                "{description}: only {} processes were killed",
                self.killed - killed
            );
            observed
        })
    }

    fn keep_running(&mut self) {
        if let Some(operator) = &mut self.current {
            let Some(exited) = operator.exit_status() else {
                return;
            };
            // The operator must never exit on its own.
            assert_eq!(
                exited.signal(),
                Some(9),
                "the operator exited without being killed\n{}",
                operator.log()
            );

            self.killed += 1;
            self.faults += operator.connection.faults();
            self.writes += operator.connection.writes().len();
        }

        self.runs += 1;
        self.current = Some(self.scenario.operator((self.script)(self.runs)));
    }

    /// Returns the number of other faults that the killed processes met.
    pub fn faults(&self) -> usize {
        self.faults
    }

    /// Returns the number of killed processes.
    pub fn killed(&self) -> usize {
        self.killed
    }
}
