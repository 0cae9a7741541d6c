//! Membership changes while etcd has marked connected peers as inactive (etcd#14523).
//!
//! In production, a message to a Pod's previous address times out. Here a listener of the test takes the place of that address.

use std::{
    io::Read,
    net::{TcpListener, TcpStream, UdpSocket},
    thread::sleep,
};

use etcd_client::MemberAddOptions;
use quorate_plan::status::MemberStatus;

use super::{Machine, Platform, Scenario, Setup, Step, eventually, process::Etcd, run_steps};
use crate::SECONDS;

/// Repairs a member and scales in, with authentication and the TLS settings in `fields`.
pub fn run(platform: &mut dyn Platform, fields: &'static [&'static str]) {
    let steps: [(&str, Step); 3] =
        [("create", |scenario| scenario.create()), ("repair", repair), ("scale-in", scale_in)];
    run_steps(platform, &steps, Setup { tls: true, auth: true }, fields, Machine::Shared);
}

/// Neither of the two remaining voters accepts a learner, and a restart of either would be an outage.
fn repair(scenario: &mut Scenario<'_>) {
    let leader = scenario.leader();
    let [survivor, lost] = followers(scenario);
    let processes = || [&leader, &survivor].map(|member| Etcd::for_member(member).pid);
    let before = processes();

    mark_inactive(scenario, [(&leader, &survivor), (&survivor, &leader)]);
    Etcd::for_member(&lost).lose_data();

    scenario.wait_ready(3, |status| status.members.iter().all(|member| member.name != lost.name));
    scenario.expect_members(3, 2);
    assert_eq!(processes(), before, "a voter was restarted");
}

/// The leader refuses a removal, because it counts too few of the voters that stay.
fn scale_in(scenario: &mut Scenario<'_>) {
    let leader = scenario.leader();
    let [first, second] = followers(scenario);

    scenario.scale(5);
    mark_inactive(scenario, [(&leader, &first), (&leader, &second)]);
    scenario.scale(3);
}

fn followers(scenario: &Scenario<'_>) -> [MemberStatus; 2] {
    let mut members = scenario.status.members.clone();
    members.retain(|member| member.name != scenario.leader().name);
    members.try_into().unwrap()
}

/// Makes the first member of each pair mark the second as inactive. The first pair starts with the leader.
fn mark_inactive(scenario: &Scenario<'_>, pairs: [(&MemberStatus, &MemberStatus); 2]) {
    let leader = pairs[0].0;
    let messages = pairs.map(|(from, to)| hold_message(scenario, leader, from, to));

    // etcd rejects a change for 5 s after any new connection. A later rejection proves the mark.
    sleep(SECONDS(7));
    drop(messages);
    sleep(SECONDS(2));

    for (member, _) in pairs {
        let added = scenario.admin.call(&scenario.platform.endpoint(member), async |client| {
            client
                .member_add(["http://127.0.0.1:1"], Some(MemberAddOptions::new().with_is_learner()))
                .await
        });
        let refusal = added.expect_err("the fault was not produced");
        assert!(refusal.contains("unhealthy cluster"), "{refusal}");
    }
}

/// Returns the connection of a message that fails when the connection is dropped. etcd sends a message in a request of its own
/// while the streams are down, and tries a plaintext peer URL first.
fn hold_message(
    scenario: &Scenario<'_>,
    leader: &MemberStatus,
    from: &MemberStatus,
    to: &MemberStatus,
) -> TcpStream {
    let endpoint = scenario.platform.endpoint(from);
    let route = UdpSocket::bind("0.0.0.0:0").unwrap();
    route.connect(endpoint.url.trim_start_matches("https://")).unwrap();
    let listener = TcpListener::bind((route.local_addr().unwrap().ip(), 0)).unwrap();
    listener.set_nonblocking(true).unwrap();

    let set_urls = |urls: Vec<String>| {
        scenario
            .admin
            .call(&endpoint, async |client| client.member_update(id(to), urls).await)
    };
    let message = eventually("a message is sent to the listener", || {
        restore_leader(scenario, leader)?;
        set_urls(vec![format!("http://{}", listener.local_addr().unwrap()), to.peer_url.clone()])?;
        Etcd::for_member(from).interrupt_streams(from.peer_url.rsplit_once(':').unwrap().1);

        for mut connection in listener.incoming().map_while(Result::ok) {
            let head = read_head(&mut connection);
            if head.starts_with("POST /raft ") && head.contains(from.id.as_ref().unwrap()) {
                return Ok(connection);
            }
        }
        Err("no message".into())
    });

    drop(listener);
    eventually("the peer URL is restored", || set_urls(vec![to.peer_url.clone()]));
    eventually("the leader is restored", || restore_leader(scenario, leader));

    message
}

/// Reads the start of an HTTP request.
fn read_head(connection: &mut TcpStream) -> String {
    let mut head = [0; 1024];
    connection.set_read_timeout(Some(SECONDS(1))).unwrap();
    let length = connection.read(&mut head).unwrap_or(0);
    String::from_utf8_lossy(&head[..length]).into_owned()
}

/// On a busy machine, interrupted streams can cause an election, and followers send no messages to each other.
fn restore_leader(scenario: &Scenario<'_>, leader: &MemberStatus) -> Result<(), String> {
    for member in &scenario.status.members {
        let endpoint = scenario.platform.endpoint(member);
        let transfer = scenario
            .admin
            .call(&endpoint, async |client| client.move_leader(id(leader)).await);
        if transfer.is_ok() {
            return Ok(());
        }
    }

    Err("no member transfers leadership".into())
}

fn id(member: &MemberStatus) -> u64 {
    u64::from_str_radix(member.id.as_ref().unwrap(), 16).unwrap()
}
