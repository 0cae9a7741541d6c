//! Measures `quorate recover` on a workstation, for a small database of which one host in three is left.

use std::{
    thread::{self, sleep},
    time::{Duration, Instant},
};

use quorate_test::{
    MILLIS, SECONDS,
    bench::report::{Report, s},
    hosts::Hosts,
    scenario::{Platform, client::Login},
};

const SPEC: &str =
    "size: 3, backup: {store: {url: /var/share/store}, schedule: 0 0 29 2 *, continuous: true}";
const DROP_ALL: &str = "nft 'add table inet dead; \
    add chain inet dead in { type filter hook input priority 0; policy drop; }; \
    add chain inet dead out { type filter hook output priority 0; policy drop; }'";
/// How long the administrator takes to react.
const REACTION: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
enum Death {
    Refuses,
    Drops,
    Off,
}

pub fn measure(report: &mut Report) {
    let cases = [
        ("refuse connections", Death::Refuses),
        ("drop all packets", Death::Drops),
        ("are off, and answer no ARP request", Death::Off),
    ];
    let rows = cases.map(|(name, death)| {
        let (serves, returns) = recover(death);
        vec![name.into(), s(serves), s(returns)]
    });
    report.table(&["`quorate recover` when two hosts", "first put (target: 20 s)", "command returns"], &rows);
}

/// Returns the times from the start of the command to the first successful put, and to its exit.
fn recover(death: Death) -> (Duration, Duration) {
    let hosts = Hosts::prepare(3);
    hosts.up(SPEC, 3);
    hosts.wait("changes are recorded", |status| status.is("Recording") && status.is("BackedUp"));

    let survivor = hosts.leading_agent() % 3 + 1;
    let endpoint = hosts.endpoint(&hosts.member_on(survivor));
    let login = Login::certificate(&hosts.admin_files()).unwrap();
    for host in (1..=3).filter(|host| *host != survivor) {
        kill(&hosts, host, death);
    }
    sleep(REACTION);

    let start = Instant::now();
    let client = thread::spawn(move || {
        while login.put(&endpoint, "key", "value").is_err() {
            sleep(MILLIS(100));
            assert!(start.elapsed() < SECONDS(300), "the cluster does not serve");
        }
        start.elapsed()
    });
    hosts.succeed(&["recover", "--yes"]);
    let returns = start.elapsed();

    (client.join().unwrap(), returns)
}

fn kill(hosts: &Hosts, host: usize, death: Death) {
    match death {
        Death::Refuses => {
            hosts.sh(host, ": >/etc/rc.local");
            hosts.switch("off", &[host]);
            hosts.switch("on", &[host]);
        }
        Death::Drops => _ = hosts.sh(host, DROP_ALL),
        Death::Off => hosts.switch("off", &[host]),
    }
}
