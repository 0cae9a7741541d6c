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
    HANG_TIMEOUT,
    etcd::{binary, http_status},
    load::{Load, RATE},
    output::assert_exit_code,
    tag,
    up::{Up, read_status},
};

#[test]
fn manifest_edits_are_applied_and_scale_keeps_comments() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    up.succeed(&["scale", "5"]);
    let text = std::fs::read_to_string(up.dir().join("cluster.yaml")).unwrap();
    assert!(text.starts_with("# A comment that stays.\n") && text.contains("size: 5"), "{text}");
    let elapsed =
        up.wait("the edit to be observed", HANG_TIMEOUT, |status| status.observed_generation == Some(2));
    println!("observed after {elapsed:.0?}");
    up.wait_ready(5);
    // An invalid edit is reported and changes nothing. The next valid edit is applied.
    up.write_manifest("{size: 4}");
    up.wait("the edit to be rejected", HANG_TIMEOUT, |status| {
        status
            .condition("SpecApplied")
            .is_some_and(|condition| condition.status == "False" && condition.message.contains("size"))
    });
    assert_eq!(up.status().ready_members, 5);
    up.write_manifest(&format!("{{size: 3, version: {}}}", up.binary.version));
    up.wait_ready(3);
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

fn flip(sizes: &[(i64, u64)]) {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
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

#[tag(gate)]
#[test]
fn from_3_to_5_and_back_within_a_second() {
    flip(&[(5, 700), (3, 3000)]);
}

#[tag(gate)]
#[test]
fn from_3_to_7_and_to_5_while_still_scaling() {
    flip(&[(7, 9000), (5, 1000)]);
}

#[tag(gate)]
#[test]
fn a_wait_for_a_size_fails_when_someone_else_reverts_it() {
    let up = Up::start(&binary(Minor::V3_6), 3);
    up.wait_ready(3);
    let mut waiting = up.prepared(&["scale", "5", "--wait", "--timeout=2m"]);
    let waiting = waiting.stderr(Stdio::piped()).spawn().unwrap();

    up.wait("the new size is stored", Duration::from_secs(60), |status| status.ready.ends_with("/5"));
    up.succeed(&["scale", "3"]);
    let stderr = assert_exit_code(&waiting.wait_with_output().unwrap(), 1);
    assert!(stderr.contains("someone else has set spec.size to 3"), "{stderr}");
}
