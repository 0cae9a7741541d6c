//! Injects faults and requests into a real cluster in a random order while clients write. No acknowledged write may be
//! lost, and the cluster must converge to its spec.

use std::{fs, thread::sleep};

use fastrand::Rng;
use quorate_plan::version::Minor;
use quorate_test::{
    HANG_TIMEOUT, MILLIS,
    etcd::binary,
    load::{Load, RATE},
    seed, tag,
    up::Up,
};
use rustix::process::{Pid, Signal, kill_process};

#[derive(Debug, Clone, Copy)]
enum Fault {
    KillMember,
    FreezeMember,
    DeleteData,
    Scale,
    Replace,
    Restart,
    KillUp,
}

/// A run injects each of these twice.
const FAULTS: [Fault; 8] = [
    Fault::KillMember,
    Fault::FreezeMember,
    Fault::DeleteData,
    Fault::Scale,
    Fault::Replace,
    Fault::Restart,
    Fault::KillUp,
    Fault::KillUp,
];

#[tag(gate, seeded, slow)]
#[test]
fn random_faults_lose_no_acknowledged_write() {
    let minor = Minor::ALL[usize::try_from(seed() % 3).unwrap()];
    let mut rng = Rng::with_seed(seed());
    let mut faults = FAULTS.repeat(2);
    rng.shuffle(&mut faults);
    println!("etcd {minor}: {faults:?}");

    let mut up = Up::start(&binary(minor), 3);
    up.wait_ready(3);
    let load = Load::start(&up.dir(), RATE);

    let mut size = 3;
    for fault in faults {
        // The number of members depends on timing, and must not change the choices for later faults.
        inject(&mut up, fault, &mut size, &mut rng.fork());
        sleep(MILLIS(rng.u64(200..2700)));
    }

    up.wait_ready(size);
    let outcome = load.finish();
    println!("{outcome}");
    assert_eq!(outcome.lost, 0);
    assert_eq!(up.processes().len(), usize::try_from(size).unwrap());
}

/// `size` is the size in the spec.
fn inject(up: &mut Up, fault: Fault, size: &mut i64, rng: &mut Rng) {
    // Two lost data directories are a majority of three.
    if matches!(fault, Fault::DeleteData) {
        up.wait_ready(*size);
    }

    let name = rng.fork().choice(up.names()).unwrap();
    println!("{fault:?} with {name}");

    match fault {
        Fault::KillMember => signal(up, &name, Signal::KILL),
        Fault::FreezeMember => {
            signal(up, &name, Signal::STOP);
            sleep(MILLIS(rng.u64(500..3000)));
            signal(up, &name, Signal::CONT);
        }
        Fault::DeleteData => {
            let _ = fs::remove_dir_all(up.member_dir(&name).join("data"));
            up.wait("the member to be replaced", HANG_TIMEOUT, |status| {
                status.members.iter().all(|member| member.name != name)
            });
        }
        Fault::Scale => {
            let other_sizes = Vec::from_iter([3, 5, 7].into_iter().filter(|other| other != size));
            *size = rng.choice(other_sizes).unwrap();
            up.succeed(&["scale", &size.to_string()]);
        }
        // The member may be gone already.
        Fault::Replace => _ = up.command(&["replace", &name]),
        Fault::Restart => _ = up.command(&["restart", &name]),
        Fault::KillUp => {
            up.kill();
            sleep(MILLIS(rng.u64(..800)));
            up.run();
        }
    }
}

/// Signals a member, ignoring errors because the process may already have exited.
fn signal(up: &Up, name: &str, signal: Signal) {
    if let Some(pid) = up.member_pid(name).and_then(Pid::from_raw) {
        let _ = kill_process(pid, signal);
    }
}
