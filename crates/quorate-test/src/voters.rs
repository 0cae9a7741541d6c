//! Samples etcd's own member list during a move, to count the voters independently of Quorate's status.

use std::{
    fmt,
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
        let stopped = Arc::clone(&stop);
        let sample = async move {
            let (mut samples, mut connection) = (Vec::new(), None);
            for turn in (0..).take_while(|_| !stopped.load(Ordering::Relaxed)) {
                tokio::time::sleep(INTERVAL).await;
                let urls = endpoints();
                // A member that is about to leave may never report its own removal.
                connection.take_if(|(url, _)| !urls.contains(url));
                if let Some(url) = urls.get(turn % urls.len().max(1)).filter(|_| connection.is_none()) {
                    connection = connect_with(url, &tls).await.map(|client| (url.clone(), client));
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
        };
        let thread = std::thread::spawn(|| {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap()
                .block_on(sample)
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
