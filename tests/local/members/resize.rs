//! Changes the size of a real cluster while it is still scaling. The cluster must reach the last size without
//! ever losing quorum.

use std::{
    path::Path,
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};

use quorate_plan::{quorum, version::Minor};
use quorate_test::{
    etcd::{binary, http_status},
    load::{Load, RATE},
    output::assert_exit_code,
    tag,
    up::{Up, read_status},
};

#[tag(gate)]
#[test]
fn the_last_size_wins() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);

    flip(&up, &[(5, 700), (3, 3000)]);
    a_wait_for_a_size_fails_when_someone_else_reverts_it(&up);
    flip(&up, &[(7, 9000), (5, 1000)]);
}

/// Polls the members, and checks that the healthy voters are a quorum of the listed voters.
struct Watch {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<(usize, Vec<String>)>,
}

impl Watch {
    fn start(dir: &Path) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let (until, dir) = (Arc::clone(&stop), dir.to_owned());
        let thread = std::thread::spawn(move || {
            let (mut samples, mut bad) = (0, Vec::new());
            while !until.load(Ordering::Relaxed) {
                let status = read_status(&dir);
                let voters: Vec<_> = status
                    .members
                    .iter()
                    .filter(|member| ["leader", "voter"].contains(&member.role.as_str()))
                    .collect();
                // Query the member directly instead of trusting the status.
                let healthy = |url: &str| http_status(&format!("{url}/health")) == Some(200);
                let count = voters.iter().filter(|member| healthy(&member.client_url)).count();
                // A newly promoted member may not be serving yet, and a removed member may still be in the
                // last status. Count the sample only if the status has not changed meanwhile.
                if count < quorum(voters.len()) && read_status(&dir) == status {
                    bad.push(format!("{count} of {} healthy: {status:?}", voters.len()));
                }
                samples += 1;
                std::thread::sleep(Duration::from_millis(50));
            }
            (samples, bad)
        });
        Self { stop, thread }
    }

    fn finish(self) {
        self.stop.store(true, Ordering::Relaxed);
        let (samples, bad) = self.thread.join().unwrap();
        println!("{samples} samples");
        assert!(samples > 10);
        assert!(bad.is_empty(), "no quorum of healthy voters: {}", bad.join("\n"));
    }
}

/// Requests each size and pauses for its milliseconds, whether or not the cluster has reached that size.
fn flip(up: &Up, sizes: &[(i64, u64)]) {
    let load = Load::start(&up.dir(), RATE);
    let watch = Watch::start(&up.dir());
    let mut last = 3;
    for (size, pause) in sizes {
        up.succeed(&["scale", &size.to_string()]);
        std::thread::sleep(Duration::from_millis(*pause));
        last = *size;
    }
    up.wait_ready(last);
    watch.finish();
    let outcome = load.finish();
    println!("{outcome}");
    assert_eq!(outcome.lost, 0);
    assert_eq!(i64::try_from(up.processes().len()).unwrap(), last);
}

fn a_wait_for_a_size_fails_when_someone_else_reverts_it(up: &Up) {
    let mut waiting = up.prepared(&["scale", "5", "--wait", "--timeout=2m"]);
    let waiting = waiting.stderr(Stdio::piped()).spawn().unwrap();

    up.wait("the new size is stored", Duration::from_secs(60), |status| status.ready.ends_with("/5"));
    up.succeed(&["scale", "3"]);
    let stderr = assert_exit_code(&waiting.wait_with_output().unwrap(), 1);
    assert!(stderr.contains("someone else has set spec.size to 3"), "{stderr}");
    up.wait_ready(3);
}
