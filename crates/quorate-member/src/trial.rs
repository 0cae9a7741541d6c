//! Tries the command that would start a member, without disturbing that member.
//!
//! The trial runs the same binary, flags and environment until etcd has served a client. It replaces only the flags that
//! Quorate manages, so that this etcd has an empty directory, loopback ports, and a CA and a cluster of its own.
//!
//! A trial runs in the background, so that a slow start neither fails it nor holds up the caller's other work.

mod client;
mod process;
mod tls;

use std::{
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_plan::TrialError;
use quorate_util::cgroup::Cgroup;
use tokio::{
    process::Command,
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, timeout_at},
};

pub(crate) use self::process::Scratch;
use self::process::Subject;

/// How long callers wait for a new trial. A trial that takes longer is slow.
const FIRST_WAIT: Duration = Duration::from_secs(4);
/// How long each further call waits for a slow trial.
const REPEATED_WAIT: Duration = Duration::from_millis(200);
/// How long a trial is kept after the last call for it, until a caller has received its result.
const RETENTION: Duration = Duration::from_secs(300);
/// How long a pass is reused: for the whole rolling update of a small cluster.
const PASS_VALIDITY: Duration = Duration::from_secs(30);
/// How long a failure is reused: for all members in one reconcile pass.
const FAILURE_VALIDITY: Duration = Duration::from_secs(3);
/// How long the result of a slow trial is reused. A caller that needs two results at once may return only after a minute.
const SLOW_VALIDITY: Duration = Duration::from_secs(90);
/// How many trials may be unfinished.
const QUEUE_LIMIT: usize = 8;
/// The memory for an empty etcd, with a margin. Beyond the limit, the kernel might kill the running member.
const MEMORY_BYTES: u64 = 64 << 20;

/// Runs one trial at a time, in the order of the requests, and remembers the results. Dropping it cancels its trials.
#[derive(Default)]
pub struct TrialRunner {
    trials: Mutex<Vec<Trial>>,
    /// The running trial holds this lock.
    turn: Arc<tokio::sync::Mutex<()>>,
}

struct Trial {
    subject: Subject,
    parent: Option<PathBuf>,
    outcome: watch::Receiver<Option<Outcome>>,
    requested: Instant,
    expires: Instant,
    /// Whether a caller has received the result.
    is_delivered: bool,
    _task: JoinSet<()>,
}

#[derive(Clone)]
struct Outcome {
    result: Result<(), TrialError>,
    /// Whether there was room to start an etcd server.
    is_complete: bool,
    is_slow: bool,
}

enum Progress {
    Finished(Result<(), TrialError>),
    Pending { outcome: watch::Receiver<Option<Outcome>>, requested: Instant },
    QueueFull,
}

/// The environment may contain secrets.
impl fmt::Debug for TrialRunner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TrialRunner").finish_non_exhaustive()
    }
}

impl TrialRunner {
    /// Tries `start`, a command from [`quorate_util::subprocess`], with its data in a temporary subdirectory of `parent`.
    ///
    /// Without a `parent`, etcd only parses its flags and its environment. The running member comes first: close to the
    /// memory limit, nothing is tried, and without room in `parent`, etcd only parses. Both are [`TrialError::Skipped`].
    ///
    /// # Errors
    /// Returns why etcd does not serve. After a few seconds, returns [`TrialError::Unknown`] while the trial continues, and
    /// a later call gets the result.
    pub async fn run(&self, start: &Command, parent: Option<&Path>) -> Result<(), TrialError> {
        let result = self.wait_briefly(start, parent).await;
        result.unwrap_or_else(|| Err(TrialError::Unknown("a trial of etcd has not finished yet".to_owned())))
    }

    /// Like [`Self::run`], but waits for the result, which can take minutes. A skipped trial is no error, because the
    /// caller starts a first member next, which shows whether the command works.
    ///
    /// # Errors
    /// Returns why etcd does not serve.
    pub async fn run_to_end(&self, start: &Command, parent: Option<&Path>) -> Result<(), TrialError> {
        loop {
            match self.wait_briefly(start, parent).await {
                Some(Err(TrialError::Skipped)) => return Ok(()),
                Some(result) => return result,
                None => sleep(REPEATED_WAIT).await,
            }
        }
    }

    /// Returns `None` if the trial has not finished.
    async fn wait_briefly(&self, start: &Command, parent: Option<&Path>) -> Option<Result<(), TrialError>> {
        let called = Instant::now();
        let subject = Subject::from_command(start.as_std());
        let working_dir = start.as_std().get_current_dir().unwrap_or(Path::new("."));

        loop {
            let (mut outcome, requested) = match self.request(&subject, working_dir, parent) {
                Progress::Finished(result) => return Some(result),
                Progress::QueueFull => return None,
                Progress::Pending { outcome, requested } => (outcome, requested),
            };

            let deadline = (requested + FIRST_WAIT).clamp(called + REPEATED_WAIT, called + FIRST_WAIT);
            timeout_at(deadline, outcome.wait_for(Option::is_some)).await.ok()?.ok()?;
        }
    }

    /// Returns the progress of the trial of `subject`, and queues that trial if there is none.
    fn request(&self, subject: &Subject, working_dir: &Path, parent: Option<&Path>) -> Progress {
        let mut trials = self.trials.lock();
        trials.retain(|trial| Instant::now() < trial.expires);
        if let Some(trial) = trials.iter_mut().find(|trial| trial.applies_to(subject, parent)) {
            return trial.poll();
        }

        let unfinished = trials.iter().filter(|trial| trial.outcome.borrow().is_none());
        if unfinished.count() >= QUEUE_LIMIT {
            return Progress::QueueFull;
        }

        let mut trial = self.spawn(subject, working_dir, parent);
        let progress = trial.poll();
        trials.push(trial);
        progress
    }

    fn spawn(&self, subject: &Subject, working_dir: &Path, parent: Option<&Path>) -> Trial {
        let parent = parent.map(Path::to_owned);
        let work = execute(subject.clone(), working_dir.to_owned(), parent.clone());
        let turn = Arc::clone(&self.turn);
        let (sender, outcome) = watch::channel(None);

        let mut task = JoinSet::new();
        task.spawn(async move {
            let _turn = turn.lock().await;
            sender.send_replace(Some(work.await));
        });

        let requested = Instant::now();
        Trial {
            subject: subject.clone(),
            parent,
            outcome,
            requested,
            expires: requested + RETENTION,
            is_delivered: false,
            _task: task,
        }
    }
}

impl Trial {
    fn applies_to(&self, subject: &Subject, parent: Option<&Path>) -> bool {
        // Another member may have room for a complete trial.
        let lacked_room = self.outcome.borrow().as_ref().is_some_and(|outcome| !outcome.is_complete);
        if lacked_room && self.parent.as_deref() != parent {
            return false;
        }

        self.subject == *subject
    }

    /// Returns the progress for a caller. A result begins to age only when a caller has received it.
    fn poll(&mut self) -> Progress {
        let Some(outcome) = self.outcome.borrow().clone() else {
            self.expires = Instant::now() + RETENTION;
            return Progress::Pending { outcome: self.outcome.clone(), requested: self.requested };
        };

        if !self.is_delivered {
            self.is_delivered = true;
            self.expires = Instant::now() + outcome.validity();
        }
        Progress::Finished(outcome.result)
    }
}

impl Outcome {
    fn validity(&self) -> Duration {
        if self.is_slow {
            SLOW_VALIDITY
        } else if !self.is_complete {
            Duration::ZERO
        } else if self.result.is_ok() {
            PASS_VALIDITY
        } else {
            FAILURE_VALIDITY
        }
    }
}

async fn execute(subject: Subject, working_dir: PathBuf, parent: Option<PathBuf>) -> Outcome {
    if lacks_memory() {
        return Outcome { result: Err(TrialError::Skipped), is_complete: false, is_slow: false };
    }

    let started = Instant::now();
    let scratch = parent.as_deref().and_then(Scratch::create);
    let result = match &scratch {
        Some(scratch) => Box::pin(subject.serve(&working_dir, scratch)).await,
        None if parent.is_some() => subject.parse(&working_dir).await.and(Err(TrialError::Skipped)),
        None => subject.parse(&working_dir).await,
    };
    Outcome { result, is_complete: scratch.is_some(), is_slow: started.elapsed() > FIRST_WAIT }
}

fn lacks_memory() -> bool {
    available_memory().is_some_and(|bytes| bytes < MEMORY_BYTES)
}

fn available_memory() -> Option<u64> {
    let cgroup = Cgroup::for_process(std::process::id())?;
    Some(cgroup.memory_limit()?.saturating_sub(cgroup.unreclaimable_memory()?))
}
