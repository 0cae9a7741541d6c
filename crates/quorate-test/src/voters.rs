//! Samples etcd's own member list during a move, to count the voters independently of Quorate's status.

use std::{
    fmt,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::{Duration, Instant},
};

use crate::load::{Load, connect_with};

const INTERVAL: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_secs(1);

/// Samples the number of voters in the background.
pub struct VoterWatch {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Vec<(Instant, usize)>>,
}

/// The numbers of voters that were observed.
pub struct Voters {
    /// The lowest number.
    pub fewest: usize,
    /// The length of each period with an even number.
    pub even: Vec<Duration>,
}

impl fmt::Display for Voters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "at least {} voters, and an even number for {:.0?}", self.fewest, self.even)
    }
}

impl VoterWatch {
    /// Starts sampling the cluster that `load` writes to.
    pub fn begin(load: &Load) -> Self {
        let (endpoints, tls) = load.target();
        let stop = Arc::new(AtomicBool::new(false));
        let thread_stop = Arc::clone(&stop);

        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(sample(&*endpoints, &tls, &thread_stop))
        });
        Self { stop, thread }
    }

    /// Stops sampling.
    pub fn finish(self) -> Voters {
        self.stop.store(true, Ordering::Relaxed);
        let mut changes = self.thread.join().unwrap();
        changes.dedup_by_key(|(_, voters)| *voters);

        let even = changes
            .windows(2)
            .filter(|pair| pair[0].1 % 2 == 0)
            .map(|pair| pair[1].0 - pair[0].0);
        let fewest = changes
            .iter()
            .map(|(_, voters)| *voters)
            .min()
            .expect("a member has listed the voters");
        Voters { fewest, even: even.collect() }
    }
}

/// Counts the voters at every interval until `stop` is set.
async fn sample(endpoints: impl Fn() -> Vec<String>, tls: &Path, stop: &AtomicBool) -> Vec<(Instant, usize)> {
    let mut samples = Vec::new();
    let mut connection = None;

    for turn in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        tokio::time::sleep(INTERVAL).await;

        // A member that is about to leave may never report its own removal.
        let urls = endpoints();
        connection = connection.filter(|(url, _)| urls.contains(url));
        if connection.is_none() && !urls.is_empty() {
            let url = &urls[turn % urls.len()];
            connection = connect_with(url, tls).await.map(|client| (url.clone(), client));
        }
        let Some((_, client)) = &mut connection else {
            continue;
        };

        match tokio::time::timeout(TIMEOUT, client.member_list()).await {
            Ok(Ok(list)) => {
                let voters = list.members().iter().filter(|member| !member.is_learner()).count();
                samples.push((Instant::now(), voters));
            }
            _ => connection = None,
        }
    }

    samples
}
