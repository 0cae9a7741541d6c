//! `quorate recover` with a survivor and a backup store that cannot be read. Neither may be taken for empty.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::Path,
};

use quorate_plan::status::{ClusterStatus, MemberStatus};

use super::{
    Platform, Scenario, Setup,
    client::{Keys, Login},
    command, eventually, printed,
};
use crate::{
    hosts::{Hosts, MEMBERS, number},
    kubectl::TIMEOUT_FLAG,
    kubernetes::namespace::TestNamespace,
    up::Up,
};

/// The smallest cluster that has two survivors without a quorum.
const SIZE: usize = 5;

/// What these cases need from a platform in addition to the scenario.
pub trait Faults: Platform {
    /// Returns the value of `spec.backup.store`.
    fn store(&self) -> String;

    /// Takes away the permission to read the store.
    fn deny_store(&self);

    /// Keeps `recover` from reading a member's data, which stays intact.
    fn block(&self, member: &MemberStatus);

    /// Undoes [`Self::block`].
    fn unblock(&self, member: &MemberStatus);

    /// Starts the recovered cluster, if the user has to.
    fn resume(&mut self) {}
}

/// Loses three of five members, and recovers from the others.
pub fn run(platform: &mut impl Faults) {
    let (before, keys) = create(platform);
    let (survivors, lost) = before.members.split_at(2);
    let [blocked, other] = survivors else {
        unreachable!("there are two survivors");
    };
    platform.lose(&Vec::from_iter(lost));

    let prompt = wait_for_prompt(platform, "backup store: up to revision");
    assert!(!prompt.contains("raft index is unknown"), "{prompt}");

    platform.block(blocked);
    let refusal = wait_for_prompt(platform, "may have the most recent");
    assert!(refusal.contains(&blocked.name) && refusal.contains("--member"), "{refusal}");
    assert!(!command(platform, &["recover", "--yes"]).status.success(), "a survivor was passed over");

    let named = printed(&command(platform, &["recover", "--member", &other.name]));
    assert!(named.contains(&format!("from the data of member {}", other.name)), "{named}");
    platform.unblock(blocked);

    platform.deny_store();
    let prompt = wait_for_prompt(platform, "backup store: UNKNOWN");
    assert!(prompt.contains("Permission denied") && !prompt.contains("up to revision"), "{prompt}");

    // A recovery must not depend on the store.
    scenario(platform, &[]).succeed(&["recover", "--yes"]);
    platform.resume();

    let mut scenario = scenario(platform, &[]);
    scenario.status = scenario.wait_ready(SIZE, |status| status.cluster_id != before.cluster_id);
    scenario.keys = keys;
    scenario.check();
}

/// Creates a cluster with a change log, and returns its status and its keys.
fn create(platform: &mut impl Faults) -> (ClusterStatus, Keys) {
    let backup = format!("backup: {{store: {}, schedule: '0 0 29 2 *', continuous: true}}", platform.store());
    let mut scenario = scenario(platform, vec![&*backup.leak()].leak());

    scenario.create();
    scenario.scale(SIZE);
    scenario.status = scenario.wait_ready(SIZE, |status| status.is("BackedUp") && status.is("Recording"));
    scenario.write("create");
    scenario.check();

    (scenario.status, scenario.keys)
}

fn scenario<'p>(platform: &'p mut dyn Platform, fields: &'static [&'static str]) -> Scenario<'p> {
    Scenario {
        platform,
        observer: None,
        setup: Setup { tls: false, auth: false },
        fields,
        status: ClusterStatus::default(),
        keys: Keys::new(),
        backed_up: Keys::new(),
        admin: Login::None,
        user: None,
        has_rejected_edit: false,
    }
}

/// Runs `quorate recover` without a confirmation until it prints `expected`, and returns its output.
fn wait_for_prompt(platform: &dyn Platform, expected: &str) -> String {
    let output = eventually(&format!("`quorate recover` prints {expected:?}"), || {
        let output = printed(&command(platform, &["recover"]));
        if output.contains(expected) {
            Ok(output)
        } else {
            Err(output)
        }
    });

    println!("$ quorate recover\n{output}");
    output
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

/// The cluster must run [without root](Up::without_root).
impl Faults for Up {
    fn store(&self) -> String {
        format!("{{url: '{}'}}", self.dir().with_file_name("store").display())
    }

    fn deny_store(&self) {
        set_mode(&self.dir().with_file_name("store"), 0);
    }

    fn block(&self, member: &MemberStatus) {
        set_mode(&self.member_dir(&member.name).join("data/member/wal"), 0);
    }

    fn unblock(&self, member: &MemberStatus) {
        set_mode(&self.member_dir(&member.name).join("data/member/wal"), 0o700);
    }

    fn resume(&mut self) {
        self.run();
    }
}

impl Faults for Hosts {
    /// The workstation has not mounted this share.
    fn store(&self) -> String {
        "{url: /var/share/store}".into()
    }

    fn deny_store(&self) {
        self.sh(1, "chmod 0 /var/share/store");
    }

    /// Leaves no room for the snapshot.
    fn block(&self, member: &MemberStatus) {
        let mount = format!("mount -t tmpfs -o size=1m,uid=$(id -u quorate) tmpfs {MEMBERS}/.restore");
        self.sh(number(&member.node), &format!("mkdir -p {MEMBERS}/.restore; {mount}"));
    }

    fn unblock(&self, member: &MemberStatus) {
        self.sh(number(&member.node), &format!("umount {MEMBERS}/.restore"));
    }
}

/// The volumes must be directories of this machine.
impl Faults for TestNamespace {
    fn store(&self) -> String {
        "{claimName: backups}".into()
    }

    fn deny_store(&self) {
        let volume = self
            .kubectl
            .must(&["get", "pvc", "backups", "--output=jsonpath={.spec.volumeName}"], "");
        let path = self
            .kubectl
            .must(&["get", "pv", &volume, "--output=jsonpath={.spec.hostPath.path}"], "");
        set_mode(&Path::new(&path).join(self.kubectl.name()), 0);
    }

    fn block(&self, member: &MemberStatus) {
        self.kubectl.must(&["create", "quota", "team", "--hard=pods=0"], "");
        let enforced = "--for=jsonpath={.status.hard.pods}=0";
        self.kubectl.must(&["wait", "resourcequota/team", enforced, TIMEOUT_FLAG], "");
        self.kubectl.must(&["delete", "pod", &member.name], "");
    }

    fn unblock(&self, _: &MemberStatus) {
        self.kubectl.must(&["delete", "quota", "team"], "");
    }
}
