//! Measures the write gap of a plain `systemctl reboot` of the leader's host, under Quorate and under Debian's etcd unit.
//!
//! Both clusters run the same etcd binary without TLS. They take turns, so that both meet the same load on the machine.

use std::{sync::Arc, thread::sleep, time::Duration};

use quorate_test::{
    SECONDS,
    bench::report::{Report, ms, quantile},
    hosts::Hosts,
    load::Load,
};

use crate::RATE;

const RUNS: usize = 7;
const ALL: [usize; 3] = [1, 2, 3];

pub fn measure(report: &mut Report) {
    let (quorate, debian) = (Hosts::with_systemd(3), Hosts::with_systemd(3));
    quorate.up("size: 3, tls: {peer: {mode: Disabled}, client: {mode: Disabled}}", 3);
    start_debian_units(&debian);
    let (with_quorate, with_debian): (Vec<_>, Vec<_>) =
        (0..RUNS).map(|_| (gap(&quorate), gap(&debian))).unzip();
    let range = |gaps: &[Duration]| {
        format!("{} ({} – {})", ms(quantile(gaps, 0.5)), ms(quantile(gaps, 0.0)), ms(quantile(gaps, 1.0)))
    };
    let ratio = quantile(&with_quorate, 0.5).div_duration_f64(quantile(&with_debian, 0.5));
    let row = vec![
        "the leader's host reboots".into(),
        range(&with_quorate),
        range(&with_debian),
        format!("{ratio:.2}"),
    ];
    report.table(&["gap", "Quorate", "Debian's etcd unit", "ratio of medians (target: 1.5)"], &[row]);
}

fn start_debian_units(hosts: &Hosts) {
    let members = ALL
        .map(|host| format!("host{host}=http://{}:2380", hosts.address(host)))
        .join(",");
    for host in ALL {
        let (address, version) = (hosts.address(host), hosts.binary.version);
        hosts.sh(
            host,
            &format!(
                "apt-get install -y -qq --no-install-recommends etcd-server
                 systemctl stop etcd
                 rm -r /var/lib/etcd/default
                 cp /opt/etcd/etcd-{version}/etcd /usr/bin/etcd
                 printf 'ETCD_%s\\n' INITIAL_CLUSTER={members} LISTEN_METRICS_URLS=http://0.0.0.0:2381 \\
                   LISTEN_PEER_URLS=http://0.0.0.0:2380 INITIAL_ADVERTISE_PEER_URLS=http://{address}:2380 \\
                   LISTEN_CLIENT_URLS=http://0.0.0.0:2379 ADVERTISE_CLIENT_URLS=http://{address}:2379 >/etc/default/etcd
                 systemctl start --no-block etcd"
            ),
        );
    }
}

fn gap(hosts: &Hosts) -> Duration {
    ALL.iter()
        .for_each(|host| hosts.wait_on(*host, "curl -fs 127.0.0.1:2381/readyz"));
    sleep(SECONDS(5));
    let is_leader = "curl -fs 127.0.0.1:2381/metrics | sed -n 's/^etcd_server_is_leader //p'";
    let leader = ALL.into_iter().find(|host| hosts.sh(*host, is_leader) == "1").unwrap();
    let urls = ALL.map(|host| format!("http://{}:2379", hosts.address(host))).to_vec();
    let load = Load::at(Arc::new(move || urls.clone()), RATE);
    sleep(SECONDS(1));
    hosts.reboot(&[leader]);
    sleep(SECONDS(2));
    let outcome = load.finish();
    eprintln!("reboot: {outcome}");
    assert_eq!(outcome.lost, 0);
    outcome.longest_gap()
}
