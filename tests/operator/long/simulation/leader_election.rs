//! Further cases of [`crate::leader_election`].

use std::time::Duration;

use fastrand::Rng;
use tokio::time::{Instant, sleep, timeout};

use quorate_test::tag;

use crate::leader_election::{
    Leaders, elector,
    fake::{Link, Mode, Server},
};

/// Repeatedly acquires the Lease, leads for a while, and then releases or loses the Lease.
async fn candidate(server: Server, link: Link, name: String, leaders: Leaders, mut rng: Rng) {
    loop {
        let (mut elector, _) = elector(&server, &link, &name);
        elector.acquire().await;
        let stay = Duration::from_millis(rng.u64(500..120_000));
        let work = async {
            let _term = leaders.enter();
            sleep(stay).await;
        };
        if elector.lead(work).await.is_ok() {
            elector.release().await;
        }
        let pause = Duration::from_millis(rng.u64(1..5_000));
        sleep(pause).await;
    }
}

/// Simulates three hours in which candidates are killed at random and their links fail and recover.
async fn hours_of_faults(seed: u64) {
    let (server, leaders) = (Server::default(), Leaders::default());
    let links: Vec<_> = (0..3).map(|n| Link::new(seed * 100 + n)).collect();
    let mut tasks = tokio::task::JoinSet::new();
    for (n, link) in links.iter().enumerate() {
        let (server, link, leaders) = (server.clone(), link.clone(), leaders.clone());
        let mut rng = Rng::with_seed(seed * 1000 + n as u64);
        tasks.spawn(async move {
            loop {
                let candidate_task =
                    candidate(server.clone(), link.clone(), format!("pod-{n}"), leaders.clone(), rng.fork());
                let _ = timeout(Duration::from_millis(rng.u64(1_000..600_000)), candidate_task).await;
                let pause = Duration::from_millis(rng.u64(1..10_000));
                sleep(pause).await;
            }
        });
    }
    let mut rng = Rng::with_seed(seed);
    let end = Instant::now() + Duration::from_secs(3 * 3600);
    while Instant::now() < end {
        let mode = [Mode::Good, Mode::Flaky, Mode::Flaky, Mode::Unreachable][rng.usize(..4)];
        links[rng.usize(..3)].set(mode);
        let pause = Duration::from_millis(rng.u64(100..20_000));
        sleep(pause).await;
        // A task ends only if one of its assertions fails.
        assert!(
            tasks.try_join_next().is_none_or(|finished| finished.is_ok()),
            "seed {seed}: two leaders at once"
        );
    }
    links.iter().for_each(|link| link.set(Mode::Good));
    let mut waited = 0;
    while !leaders.has_leader() {
        waited += 1;
        assert!(waited < 400, "seed {seed}: no leader 40 s after the faults ended");
        sleep(Duration::from_millis(100)).await;
    }
    assert!(
        server.calls() > 5_000 && leaders.terms() > 50,
        "{} calls, {} terms",
        server.calls(),
        leaders.terms()
    );
}

#[tag(gate)]
#[tokio::test(start_paused = true)]
async fn there_is_at_most_one_leader_under_faults() {
    for seed in 1..=8 {
        hours_of_faults(seed).await;
    }
}
