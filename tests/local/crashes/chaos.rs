//! Injects random faults and requests into a real cluster while clients write. No acknowledged write may be
//! lost, and the cluster must converge to its spec. `QUORATE_CHAOS_SECONDS` sets the duration, and
//! `QUORATE_CHAOS_SEED` reproduces a run's random choices.

use std::time::{Duration, Instant};

use fastrand::Rng;
use quorate_plan::version::Minor;
use quorate_test::{
    etcd::binary,
    load::{Load, RATE},
    number, tag,
    up::Up,
};
use rustix::process::Signal;

/// Signals a member, ignoring errors because the process may already have exited.
fn signal(up: &Up, name: &str, signal: Signal) {
    if let Some(pid) = up.member_pid(name).and_then(rustix::process::Pid::from_raw) {
        let _ = rustix::process::kill_process(pid, signal);
    }
}

#[tag(gate)]
#[test]
fn random_faults_lose_no_acknowledged_write() {
    let seed = number("QUORATE_CHAOS_SEED")
        .unwrap_or_else(|| u64::from(std::time::UNIX_EPOCH.elapsed().unwrap().subsec_nanos()));
    let length = Duration::from_secs(number("QUORATE_CHAOS_SECONDS").unwrap_or(40));
    let mut rng = Rng::with_seed(seed);
    let minor = [Minor::V3_5, Minor::V3_6, Minor::V3_7][rng.usize(..3)];
    println!("QUORATE_CHAOS_SEED={seed}, etcd {minor}");
    let mut up = Up::start(&binary(minor), 3);
    up.wait_ready(3);
    let load = Load::start(&up.dir(), RATE);
    let start = Instant::now();
    let mut size = 3;
    while start.elapsed() < length {
        let names = up.names();
        let name = rng.choice(&names).unwrap().to_owned();
        let description = match rng.usize(..8) {
            0 => {
                signal(&up, &name, Signal::KILL);
                format!("kill {name}")
            }
            1 => {
                signal(&up, &name, Signal::STOP);
                std::thread::sleep(Duration::from_millis(rng.u64(500..3000)));
                signal(&up, &name, Signal::CONT);
                format!("freeze {name} for a while")
            }
            // Only while the cluster is healthy: two lost data directories are a majority of three.
            2 if up.status().is("Ready") => {
                let _ = std::fs::remove_dir_all(up.member_dir(&name).join("data"));
                up.wait("the member to be replaced", Duration::from_secs(90), |status| {
                    !status.members.iter().any(|member| member.name == name)
                });
                format!("delete the data of {name}")
            }
            3 => {
                size = [3, 5, 7][rng.usize(..3)];
                up.succeed(&["scale", &size.to_string()]);
                format!("scale to {size}")
            }
            4 => {
                let _ = up.command(&["replace", &name]);
                format!("replace {name}")
            }
            5 => {
                let _ = up.command(&["restart", &name]);
                format!("restart {name}")
            }
            _ => {
                up.kill();
                std::thread::sleep(Duration::from_millis(rng.u64(..800)));
                up.run();
                "kill -9 of up".to_owned()
            }
        };
        println!("{:5.1?} {description}", start.elapsed());
        std::thread::sleep(Duration::from_millis(rng.u64(200..2700)));
    }
    println!("stopped injecting faults; the desired size is {size}");
    up.wait("the cluster to match the spec", Duration::from_secs(180), |status| {
        status.size == size && status.ready_members == size && status.is("Ready")
    });
    let outcome = load.finish();
    println!("{outcome}");
    assert_eq!(outcome.lost, 0);
    assert_eq!(up.processes().len(), usize::try_from(size).unwrap());
}
