//! Tests of leader election: there is never more than one leader, and a leader is elected promptly.

mod fake;

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use fastrand::Rng;
use quorate_kubernetes::leader_election::{DEADLINE, Elector, LeadershipLost, TERM};
use quorate_telemetry::metrics::Metrics;
use quorate_test::{seed, tag};
use tokio::time::{Instant, sleep, timeout};

use self::fake::{Link, Mode, Server};

/// Counts the current leaders and the terms that have started.
#[derive(Debug, Clone, Default)]
pub struct Leaders {
    leading: Arc<AtomicUsize>,
    terms: Arc<AtomicUsize>,
}

pub struct Term(Leaders);

impl Leaders {
    pub fn enter(&self) -> Term {
        assert_eq!(self.leading.fetch_add(1, Ordering::SeqCst), 0, "two leaders at once");
        self.terms.fetch_add(1, Ordering::SeqCst);
        Term(self.clone())
    }

    pub fn has_leader(&self) -> bool {
        self.leading.load(Ordering::SeqCst) > 0
    }

    pub fn terms(&self) -> usize {
        self.terms.load(Ordering::SeqCst)
    }
}

impl Drop for Term {
    fn drop(&mut self) {
        self.0.leading.fetch_sub(1, Ordering::SeqCst);
    }
}

pub fn elector(server: &Server, link: &Link, name: &str) -> (Elector, Arc<Metrics>) {
    let metrics = Arc::new(Metrics::for_operator());
    (Elector::new(server.client(link), "default", "quorate", name, Arc::clone(&metrics)), metrics)
}

fn is_leader(metrics: &Metrics) -> bool {
    metrics.render().unwrap().contains("\nquorate_leader 1\n")
}

#[tokio::test(start_paused = true)]
async fn a_released_lease_is_acquired_within_two_seconds() {
    for round in (0..200).step_by(4) {
        let (server, leaders) = (Server::default(), Leaders::default());
        let (mut first, metrics) = elector(&server, &Link::new(round), "a");
        first.acquire().await;
        assert!(is_leader(&metrics));
        let (mut second, _) = elector(&server, &Link::new(round + 1000), &format!("b{round}"));
        let waiting = tokio::spawn(async move {
            second.acquire().await;
            second
        });
        let work = async {
            let _term = leaders.enter();
            sleep(Duration::from_millis(30_000 + 7 * round)).await;
        };
        assert_eq!(first.lead(work).await, Ok(()));
        assert!(!waiting.is_finished());
        let start = Instant::now();
        first.release().await;
        assert!(!is_leader(&metrics));
        let _second = waiting.await.unwrap();
        assert!(start.elapsed() <= Duration::from_secs(2), "{:?}", start.elapsed());
        let spec = &server.lease()["spec"];
        assert_eq!(spec["leaseTransitions"], 1, "{spec}");
        assert_eq!(spec["leaseDurationSeconds"], 15, "{spec}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_succeeds_within_the_deadline_keeps_the_lead() {
    let (server, link, seconds) = (Server::default(), Link::new(1), Duration::from_secs);
    let (mut leader, _) = elector(&server, &link, "a");
    link.set(Mode::Slow(seconds(4)));
    tokio::time::timeout(TERM, leader.acquire()).await.unwrap();
    let work = async {
        sleep(seconds(60)).await;
        // One very slow write, and one request that is lost.
        for fault in [Mode::Slow(seconds(7)), Mode::Unreachable] {
            link.set(Mode::Good);
            sleep(TERM).await;
            link.set(fault);
            sleep(seconds(2)).await;
        }
        link.set(Mode::Good);
        sleep(TERM).await;
    };
    assert_eq!(leader.lead(work).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_cannot_renew_stops_before_another_starts() {
    let (server, leaders, link) = (Server::default(), Leaders::default(), Link::new(1));
    let (mut first, metrics) = elector(&server, &link, "a");
    first.acquire().await;
    let (mut second, _) = elector(&server, &Link::new(2), "b");
    let other = leaders.clone();
    let waiting = tokio::spawn(async move {
        second.acquire().await;
        let _term = other.enter();
        Instant::now()
    });
    let cut = Instant::now() + Duration::from_secs(30);
    let switch = link.clone();
    tokio::spawn(async move {
        tokio::time::sleep_until(cut).await;
        switch.set(Mode::Unreachable);
    });
    let term = leaders.enter();
    let lost = first.hold().await;
    drop(term);
    assert!(
        matches!(&lost, LeadershipLost::NotRenewed { reason, .. } if reason.contains("did not respond")),
        "{lost}"
    );
    assert!(!is_leader(&metrics));
    let stopped = Instant::now();
    assert!(stopped - cut <= DEADLINE, "{:?}", stopped - cut);
    let started = waiting.await.unwrap();
    let gap = started - stopped;
    assert!(gap >= Duration::from_secs(4) && started - cut <= TERM + Duration::from_secs(2), "{gap:?}");
}

#[tokio::test(start_paused = true)]
async fn a_leader_steps_down_when_another_replica_holds_the_lease() {
    let server = Server::default();
    let (mut first, _) = elector(&server, &Link::new(1), "a");
    first.acquire().await;
    // After a manual deletion of the Lease, the first replica finds another holder and steps down.
    server.delete();
    let (mut second, _) = elector(&server, &Link::new(2), "b");
    second.acquire().await;
    let start = Instant::now();
    let lost = first.hold().await;
    assert_eq!(lost, LeadershipLost::Taken { lease: "default/quorate".into(), by: "b".into() });
    assert!(start.elapsed() < Duration::from_secs(3));
    // A replica does not release a Lease that another replica holds.
    first.release().await;
    assert_eq!(server.lease()["spec"]["holderIdentity"], "b");
}

#[tokio::test(start_paused = true)]
async fn a_candidate_waits_out_the_term_even_if_the_lease_is_deleted() {
    let server = Server::default();
    let (link, start) = (Link::new(1), Instant::now());
    let (mut first, _) = elector(&server, &link, "a");
    first.acquire().await;
    let (mut second, _) = elector(&server, &Link::new(2), "b");
    let waiting = tokio::spawn(async move { second.acquire().await });
    sleep(Duration::from_secs(3)).await;
    server.delete();
    waiting.await.unwrap();
    assert!(start.elapsed() >= TERM, "{:?}", start.elapsed());
    assert_eq!(server.lease()["spec"]["leaseTransitions"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_leader_recreates_a_deleted_lease() {
    let server = Server::default();
    let (mut first, metrics) = elector(&server, &Link::new(1), "a");
    first.acquire().await;
    let deleting = server.clone();
    let work = async {
        sleep(Duration::from_secs(5)).await;
        deleting.delete();
        sleep(Duration::from_secs(60)).await;
    };
    assert_eq!(first.lead(work).await, Ok(()));
    assert!(is_leader(&metrics));
    assert_eq!(server.lease()["spec"]["holderIdentity"], "a");
}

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
    let links: Vec<_> = (0..3).map(|n| Link::new(seed.wrapping_mul(100).wrapping_add(n))).collect();
    let mut tasks = tokio::task::JoinSet::new();
    for (n, link) in links.iter().enumerate() {
        let (server, link, leaders) = (server.clone(), link.clone(), leaders.clone());
        let mut rng = Rng::with_seed(seed.wrapping_mul(1000).wrapping_add(n as u64));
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

#[tag(gate, seeded)]
#[tokio::test(start_paused = true)]
async fn there_is_at_most_one_leader_under_faults() {
    for offset in 0..8 {
        hours_of_faults(seed().wrapping_add(offset)).await;
    }
}
