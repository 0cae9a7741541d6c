//! Measures faults under load: deleting a running member's data directory, and killing a member.

use std::thread::sleep;

use quorate_test::{
    SECONDS,
    bench::report::{Report, busy},
    etcd::Binary,
    up::Up,
};
use rustix::process::Signal;

use crate::{
    budget::Budget,
    measurements::{PAUSE, Rows, under_load},
    runs,
};

struct Fault {
    name: &'static str,
    victim: fn(&Up) -> String,
    inject: fn(&Up, &str),
    /// Whether the member is replaced rather than restarted.
    replaces: bool,
}

const FAULTS: [Fault; 4] = [
    Fault {
        name: "data directory of a follower deleted",
        victim: Up::follower,
        inject: Up::delete_data,
        replaces: true,
    },
    Fault {
        name: "data directory of the leader deleted",
        victim: Up::leader,
        inject: Up::delete_data,
        replaces: true,
    },
    Fault { name: "SIGKILL of a follower", victim: Up::follower, inject: kill, replaces: false },
    Fault { name: "SIGKILL of the leader", victim: Up::leader, inject: kill, replaces: false },
];

pub fn measure(report: &mut Report, versions: &[Binary], budget: &mut Budget) {
    report.paragraph("### Faults under load");
    report.paragraph(&format!(
        "{} run(s) of each fault, under the same load. The duration is the time until the member is \
         replaced or restarted on its own data, and the cluster is `Ready`. Before: {}.",
        runs(),
        busy::busy()
    ));
    for binary in versions {
        let mut rows = Rows::default();
        for _ in 0..runs() {
            let up = Up::start(binary, 3);
            up.wait_ready(3);
            sleep(PAUSE);
            rows.without_change(&up);
            for fault in &FAULTS {
                let victim = (fault.victim)(&up);
                rows.add(fault.name, under_load(&up, |up| inject(up, fault, &victim)));
                sleep(PAUSE);
            }
        }
        rows.write(report, &format!("etcd {}", binary.version));
        for (fault, (_, tally)) in FAULTS.iter().zip(rows.changes) {
            budget.lost += tally.lost;
            if fault.replaces {
                budget.replaced.extend(tally.durations);
            }
        }
    }
}

/// Injects a fault and waits until the cluster has recovered.
fn inject(up: &Up, fault: &Fault, victim: &str) {
    (fault.inject)(up, victim);
    // The status from before the fault is also Ready, so wait for it to change first.
    up.wait("the fault is detected", SECONDS(30), |status| !status.is("Ready"));
    up.wait("the cluster recovers", SECONDS(90), |status| {
        status.is("Ready")
            && status.ready_members == 3
            && status.members.iter().all(|member| member.name != victim) == fault.replaces
    });
}

fn kill(up: &Up, name: &str) {
    up.signal_member(name, Signal::KILL);
}
