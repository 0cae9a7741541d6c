//! Observes the members on the hosts themselves, without asking Quorate.

use std::collections::BTreeMap;

use quorate_test::{
    hosts::{Hosts, MEMBERS},
    sweep::{Member, State},
};

/// The members that have been seen, by name.
#[derive(Default)]
pub struct Members(BTreeMap<String, Tracked>);

struct Tracked {
    host: usize,
    member: Member,
    /// The process ID, and the logged numbers of stop signals and of crashes, when the member was last up.
    last_up: [u32; 3],
}

impl Members {
    /// Observes the hosts that are `on`.
    pub fn observe(&mut self, hosts: &Hosts, on: &[usize]) -> Vec<Member> {
        for tracked in self.0.values_mut().filter(|tracked| !on.contains(&tracked.host)) {
            tracked.member.state = State::Down;
        }
        for host in on {
            self.observe_host(hosts, *host);
        }

        let mut up = self.0.values().filter(|tracked| tracked.member.state == State::Up);
        if let Some(voters) = up.find_map(|tracked| voters(hosts, tracked.host)) {
            for (name, tracked) in &mut self.0 {
                tracked.member.is_voter = voters.contains(name);
            }
        }

        self.0.values().map(|tracked| tracked.member.clone()).collect()
    }

    fn observe_host(&mut self, hosts: &Hosts, host: usize) {
        // A member that is moved aside during the listing is found in the second place.
        let lines = hosts.sh(host, &format!(
            r#"count() {{ cat "$2" 2>/dev/null | grep -ac "$1" || true; }}
               show() {{
                 pid=$(pgrep -of "^[^ ]*/etcd .*--name[= ]$1 " || {{ sleep 0.1; echo 0; }})
                 echo "$1 $pid $(count 'received signal' "$2") $(count "ERROR.*member=$1" /var/log/quorate.log)"
               }}
               [ ! -d /var/lib/etcd ] || show m{host} /var/log/etcd.log
               for data in {MEMBERS}/*/data {MEMBERS}/.removed/*/data; do
                 dir=${{data%/*}}
                 [ "${{dir##*/}}" = '*' ] || show "${{dir##*/}}" "$dir/etcd.log"
               done"#
        ));
        let found = BTreeMap::from_iter(lines.lines().map(|line| line.split_once(' ').unwrap()));

        for (name, tracked) in self.0.iter_mut().filter(|(_, tracked)| tracked.host == host) {
            tracked.member.has_data = found.contains_key(name.as_str());
            if !tracked.member.has_data {
                tracked.member.state = State::Stopped;
            }
        }

        for (name, numbers) in found {
            let now: [u32; 3] = Vec::from_iter(numbers.split(' ').map(|number| number.parse().unwrap()))
                .try_into()
                .unwrap();
            let member = Member {
                name: name.into(),
                is_voter: false,
                state: State::Down,
                has_data: true,
                is_released: false,
            };
            let Tracked { member, last_up, .. } =
                self.0.entry(name.into()).or_insert(Tracked { host, member, last_up: now });

            let [pid, signals, crashes] = now;
            if member.state == State::Up && pid != last_up[0] {
                member.state = if signals <= last_up[1] && crashes > last_up[2] {
                    State::Down
                } else {
                    State::Stopped
                };
            }

            if member.state != State::Up && pid != 0 && is_live(hosts, host) {
                member.state = State::Up;
                *last_up = now;
            }
        }
    }
}

fn is_live(hosts: &Hosts, host: usize) -> bool {
    let get = |port| format!("curl --noproxy '*' -sfm1 http://127.0.0.1:{port}/livez");
    hosts.sh(host, &format!("{} || {} || true", get(2381), get(2379))) == "ok"
}

/// Returns the voters, if the etcd on a host has a quorum that confirms them.
fn voters(hosts: &Hosts, host: usize) -> Option<Vec<String>> {
    let list = hosts.sh(
        host,
        &format!(
            "how=--endpoints=http
         if cd /var/lib/quorate/tls && [ -e client.crt ]; then
           how='--cacert=ca.crt --cert=client.crt --key=client.key --endpoints=https'
         fi
         /usr/local/lib/quorate/etcd/{}/etcdctl $how://{}:2379 --command-timeout=2s member list || true",
            hosts.binary.version,
            hosts.address(host)
        ),
    );
    if list.is_empty() {
        return None;
    }

    let voters = list.lines().filter(|line| line.ends_with("false"));
    Some(voters.map(|line| line.split(", ").nth(2).unwrap().to_owned()).collect())
}
