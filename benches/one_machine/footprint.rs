//! Measures the peak memory and CPU time of the `quorate up` process.

use std::{thread::sleep, time::Duration};

use quorate_test::{
    bench::report::{
        Report, busy,
        process::{cpu, mib, peak_kib},
    },
    etcd::Binary,
    up::Up,
};

use crate::budget::Budget;

/// The duration of the idle measurement.
const IDLE: Duration = Duration::from_secs(60);
/// The delay between readiness and the idle measurement.
const SETTLE: Duration = Duration::from_secs(5);

pub fn measure(report: &mut Report, versions: &[Binary], budget: &mut Budget) {
    report.paragraph("### Memory and CPU of `quorate up`");
    report.paragraph(&format!(
        "VmHWM and utime + stime of the `up` process, excluding the etcd processes. Idle means {} s with \
         three members, TLS and no clients. Before: {}.",
        IDLE.as_secs(),
        busy::busy()
    ));
    let mut rows = Vec::new();
    for binary in versions {
        let mut up = Up::prepare(binary, 3);
        // Use the default configuration, which has TLS enabled.
        up.write_spec(&format!("{{size: 3, version: {}}}", binary.version));
        up.run();
        up.wait_ready(3);
        let started = cpu(up.pid());
        sleep(SETTLE);
        let before = cpu(up.pid());
        sleep(IDLE);
        let idle = 100.0 * (cpu(up.pid()) - before) / IDLE.as_secs_f64();
        let idle_memory = peak_kib(up.pid());
        let before = cpu(up.pid());
        for size in [7, 3] {
            up.succeed(&["scale", &size.to_string()]);
            up.wait_ready(size);
        }
        let scaling = cpu(up.pid()) - before;
        let peak = peak_kib(up.pid());
        rows.push(vec![
            binary.version.to_string(),
            format!("{started:.2} s"),
            format!("{idle:.2} %"),
            mib(idle_memory),
            format!("{scaling:.2} s"),
            mib(peak),
        ]);
        budget.idle_cpu.push(idle);
        budget.idle_kib.push(idle_memory);
        budget.peak_kib.push(peak);
    }
    let head =
        ["etcd", "CPU until ready", "idle: of one core", "idle: VmHWM", "3 → 7 → 3: CPU", "3 → 7 → 3: VmHWM"];
    report.table(&head, &rows);
}
