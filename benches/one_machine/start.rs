//! Measures the time from `quorate up` in an empty directory to three ready members, and the share of etcd's
//! first election.

use std::{fs, time::Duration};

use jiff::Timestamp;
use quorate_plan::elapsed;
use quorate_test::{
    bench::report::{Report, busy, quantile, s},
    etcd::Binary,
    up::Up,
};

use crate::budget::Budget;

/// Enough runs to see both fast and slow starts, which form distinct groups.
const RUNS: usize = 10;
/// A candidate that is not elected campaigns again after 10 to 20 ticks of 100 ms, so an election that takes
/// more than 9 ticks had a split vote.
const SPLIT: Duration = Duration::from_millis(900);

/// The duration of one start, and its phases according to the members' logs.
struct Start {
    total: Duration,
    /// The time until the first member campaigns.
    first_campaign: Duration,
    /// The time from the first campaign until a leader is elected.
    election: Duration,
    /// The time from the election until the status shows three ready members.
    ready: Duration,
}

pub fn measure(report: &mut Report, versions: &[Binary], budget: &mut Budget) {
    report.paragraph("### From `quorate up` to three ready members");
    report.paragraph(&format!(
        "{RUNS} runs, each in an empty directory. The phases come from the members' logs, and show the \
         median with the maximum in parentheses. Before: {}.",
        busy::busy()
    ));
    let mut rows = Vec::new();
    for binary in versions {
        let mut starts: Vec<_> = (0..RUNS).map(|_| once(binary)).collect();
        starts.sort_by_key(|start| start.total);
        let times = |of: fn(&Start) -> Duration| starts.iter().map(of).collect::<Vec<_>>();
        let part = |of| format!("{} ({})", s(quantile(&times(of), 0.5)), s(quantile(&times(of), 1.0)));
        let total = times(|start| start.total);
        let all: Vec<_> = total.iter().map(|time| format!("{:.1}", time.as_secs_f64())).collect();
        rows.push(vec![
            binary.version.to_string(),
            s(quantile(&total, 0.5)),
            format!("{} – {}", s(total[0]), s(total[RUNS - 1])),
            part(|start| start.first_campaign),
            part(|start| start.election),
            part(|start| start.ready),
            starts.iter().filter(|start| start.election > SPLIT).count().to_string(),
            all.join(" "),
        ]);
        budget.three_ready.extend(total);
    }
    let head = [
        "etcd",
        "median",
        "range",
        "until the first campaign",
        "election",
        "from election to ready",
        "split elections",
        "all runs, in seconds",
    ];
    report.table(&head, &rows);
}

fn once(binary: &Binary) -> Start {
    let mut up = Up::prepare(binary, 3);
    let start = Timestamp::now();
    up.run();
    up.wait_ready(3);
    let ready = Timestamp::now();
    let logs = up.names().into_iter().map(|name| up.member_dir(&name).join("etcd.log"));
    let text: String = logs.map(|path| fs::read_to_string(path).unwrap()).collect();
    let first = |needle| text.lines().filter(|line| line.contains(needle)).map(time).min().expect(needle);
    let (campaigned, won) = (first(" is starting a new election at term "), first(" became leader at term "));
    Start {
        total: elapsed(start, ready),
        first_campaign: elapsed(start, campaigned),
        election: elapsed(campaigned, won),
        ready: elapsed(won, ready),
    }
}

/// Returns the timestamp of an etcd log line.
fn time(line: &str) -> Timestamp {
    let line: serde_json::Value = serde_json::from_str(line).expect("the log line is not JSON");
    line["ts"]
        .as_str()
        .and_then(|ts| ts.parse().ok())
        .expect("the log line has no timestamp")
}
