//! Models etcd's users, the operator's ways in, and the watches that clients hold, while the spec's security changes at random.

use std::{collections::BTreeSet, sync::Arc};

use quorate_plan::{
    self as plan, ClusterSize, Login, Membership, MissingRole, OPERATOR, PlatformKind, Scheme, Step, World,
    auth::{ADMIN, AccessLevel, AuthChange, AuthStore, Permission, ROOT, role_of},
    certificates::Source,
    lockout,
    status::{self, ClusterStatus, ConditionType},
};
use quorate_test_tag::tag;

use crate::{
    effects::StepResult,
    invariants::{Violation, require},
    model::{Model, SimMember, State, at, version},
    seeds::{self, assert_covered, run_seeds},
    waits,
};

pub const KEEPS_ACCESS: &str = "the operator is never locked out";
pub const KEEPS_ROUTES: &str = "a serving cluster keeps its routes";
pub const STAYS_CLOSED: &str = "no client before required authentication";
pub const ENDS_ACCESS: &str = "green means that revoked access has ended";

const USER: &str = "billing";
const PASSWORD_ROLE: &str = "quorate::password:1";

/// A fact that the operator gets wrong, to prove that the invariants notice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Mistake {
    TrustsPassword,
    AssumesNoClients,
    AssumesClients,
}

#[derive(Default)]
pub struct Access {
    /// The true contents of etcd's auth store.
    store: AuthStore,
    /// Whether the platform has stored an admin password.
    has_password: bool,
    /// Whether it cannot store one, as if an application owned the Secret.
    is_password_blocked: bool,
    /// Whether someone has changed the admin's password in etcd.
    is_password_changed: bool,
    /// How often the user has been given a password.
    user_passwords: u32,
    /// The UIDs of the members that ask for no client certificate.
    server_only: BTreeSet<u32>,
    pub has_admitted_clients: bool,
    /// Whether the spec has ever done without authentication, or authentication has ever been enabled.
    may_admit_clients: bool,
    watches: Vec<Watch>,
    mistake: Option<Mistake>,
}

/// A watch, which lasts as long as the process of its member.
#[derive(PartialEq, Eq)]
struct Watch {
    member: u32,
    process: State,
    holder: Holder,
}

#[derive(Debug, PartialEq, Eq)]
enum Holder {
    Anonymous,
    /// The user with the end of its range, and with its password if it has logged in.
    User {
        to: Vec<u8>,
        password: Option<u32>,
    },
}

impl Access {
    /// Keeps `serverOnly` apart from a member's options, which the other models compare with the spec's.
    pub fn take_server_only(&mut self, member: &mut SimMember) {
        if member.options.is_server_only() {
            self.server_only.insert(member.uid);
        } else {
            self.server_only.remove(&member.uid);
        }
        member.options.set_server_only(false);
    }

    fn is_root(&self, user: &str) -> bool {
        self.store
            .users
            .get(user)
            .is_some_and(|roles| roles.iter().any(|role| role == ROOT))
    }

    fn can_log_in(&self) -> bool {
        self.has_password && self.is_root(ADMIN) && !self.is_password_changed
    }

    /// Returns the ends of the ranges that the user may read.
    fn readable(&self) -> impl Iterator<Item = &Vec<u8>> {
        let role = role_of(USER);
        let has_role = self.store.users.get(USER).is_some_and(|roles| roles.contains(&role));
        let granted = if has_role { self.store.roles.get(&role) } else { None };
        granted
            .into_iter()
            .flatten()
            .filter(|permission| permission.may != AccessLevel::Write && !permission.is_password_mark())
            .map(|permission| &permission.to)
    }

    fn admits(&self, holder: &Holder) -> bool {
        match holder {
            _ if !self.store.enabled => true,
            Holder::Anonymous => false,
            Holder::User { to, password } => {
                password.is_none_or(|password| password == self.user_passwords)
                    && self.readable().any(|readable| readable >= to)
            }
        }
    }

    /// Returns every way in which a watch can be opened now.
    fn holders(&self) -> Vec<Holder> {
        if !self.store.enabled {
            return vec![Holder::Anonymous];
        }

        let has_mark = self
            .store
            .roles
            .get(&role_of(USER))
            .into_iter()
            .flatten()
            .any(Permission::is_password_mark);
        let has_password_role = self
            .store
            .users
            .get(USER)
            .into_iter()
            .flatten()
            .any(|role| role == PASSWORD_ROLE);
        let password = (has_mark || has_password_role).then_some(self.user_passwords);
        self.readable().map(|to| Holder::User { to: to.clone(), password }).collect()
    }
}

impl Model {
    /// Returns whether the operator presents its certificate to every member. On Kubernetes, it prefers the plaintext port.
    fn uses_certificate(&self) -> bool {
        self.members.iter().all(|member| {
            let listen = member.transport.client.listen;
            let prefers_plaintext = self.supervised && listen.has(Scheme::Http);
            listen.has(Scheme::Https) && !prefers_plaintext
        })
    }

    pub fn has_operator_access(&self) -> bool {
        let Some(access) = &self.access else {
            return true;
        };

        let is_identified =
            self.uses_certificate() && access.server_only.is_empty() && access.is_root(OPERATOR);
        !access.store.enabled || is_identified || access.can_log_in()
    }

    /// Adds what the reconciler learns about users and logins.
    pub fn observe_access(&mut self, world: &mut World) {
        let has_access = self.has_operator_access();
        let uses_certificate = self.uses_certificate();
        let Some(access) = &mut self.access else {
            return;
        };

        access.has_password |= world.desired.needs_password() && !access.is_password_blocked;
        for (member, truth) in world.members.iter_mut().zip(&self.members) {
            member.server_only = access.server_only.contains(&truth.uid);
        }

        let is_read =
            matches!(world.membership, Membership::Known(_)) && !(self.faulty && self.rng.per_mille(30));
        if !uses_certificate && !access.has_password {
            world.login = Login::Anonymous;
        }
        if !has_access {
            world.missing_role = Some(MissingRole::Password);
        } else if is_read && world.login != Login::Anonymous {
            let logs_in = access.has_password && !world.desired.knows_clients();
            world.auth = Some(Arc::new(AuthStore {
                operator: if uses_certificate { OPERATOR } else { ADMIN }.into(),
                password_role: logs_in.then(|| PASSWORD_ROLE.into()),
                ..access.store.clone()
            }));

            if logs_in && access.store.enabled && access.store.users.contains_key(ADMIN) {
                if access.is_password_changed && access.mistake != Some(Mistake::TrustsPassword) {
                    world.rejected_logins.insert(ADMIN.into());
                } else {
                    world.login = Login::Confirmed;
                }
            }
        }

        match access.mistake {
            Some(Mistake::AssumesNoClients) => {
                world.configurations.security.has_admitted_clients = Some(false)
            }
            Some(Mistake::AssumesClients) => world.configurations.security.has_admitted_clients = Some(true),
            Some(Mistake::TrustsPassword) | None => {}
        }
        lockout::defer_server_only(world);
    }

    pub fn change_auth(&mut self, change: &AuthChange) -> StepResult {
        let needs_password = !self.desired.knows_clients() || !self.uses_certificate();
        let access = self.access.as_mut().expect("only these seeds have users");
        match change {
            AuthChange::UserAddWithPassword(user) if user == USER => access.user_passwords += 1,
            AuthChange::UserAddWithPassword(_) => access.is_password_changed = false,
            // The reconciler sets the admin's password first.
            AuthChange::Switch(true) if needs_password => access.is_password_changed = false,
            _ => {}
        }

        access.store.apply(change);
        access.may_admit_clients |= access.store.enabled;
        self.lost("auth: answer lost")
    }

    pub fn check_access_after(&self, step: &Step, had_access: bool) -> Result<(), Violation> {
        require(!had_access || self.has_operator_access(), KEEPS_ACCESS, || format!("{step:?}"))
    }

    /// Drops the watches whose members have restarted, and opens every watch that a client can open.
    fn update_watches(&mut self) {
        let serving = self.serving_members();
        let access = self.access.as_mut().unwrap();
        access.watches.retain(|watch| {
            let mut members = self.members.iter();
            members.any(|member| member.uid == watch.member && member.process == watch.process)
        });
        if !access.has_admitted_clients {
            return;
        }

        for member in serving.into_iter().map(|index| &self.members[index]) {
            for holder in access.holders() {
                let watch = Watch { member: member.uid, process: member.process.clone(), holder };
                if !access.watches.contains(&watch) {
                    access.watches.push(watch);
                }
            }
        }
    }

    fn current_status(&mut self) -> Result<ClusterStatus, Violation> {
        let (world, _) = self.observe()?;
        let now = at(self.now);
        Ok(status::describe(&world, &plan::decide(&world, now), None, None, now))
    }
}

fn check_watches(model: &mut Model) -> Result<(), Violation> {
    model.update_watches();
    let access = model.access.as_ref().unwrap();
    let Some(stale) = access.watches.iter().find(|watch| !access.admits(&watch.holder)) else {
        return Ok(());
    };

    let holder = format!("{:?}", stale.holder);
    model.coverage.hit("access: a watch has outlived its permission");
    require(!model.current_status()?.holds(ConditionType::AuthReady), ENDS_ACCESS, || holder)
}

fn check_routes(model: &mut Model, had_endpoint: bool) -> Result<bool, Violation> {
    let access = model.access.as_mut().unwrap();
    access.may_admit_clients |= model.desired.auth != Some(true);
    require(!access.has_admitted_clients || access.may_admit_clients, STAYS_CLOSED, String::new)?;

    let is_enabled = access.store.enabled;
    let has_endpoint = model.members.iter().any(|member| member.pod.is_endpoint());
    if model.platform() == PlatformKind::Kubernetes && had_endpoint && !is_enabled {
        require(has_endpoint, KEEPS_ROUTES, String::new)?;
    }
    Ok(has_endpoint)
}

/// Changes one or two settings, and keeps the spec valid.
fn edit(model: &mut Model) {
    for _ in 0..=model.rng.below(2) {
        let desired = &mut model.desired;
        match model.rng.below(6) {
            0 => desired.auth = [None, Some(false), Some(true), Some(true)][model.rng.below(4)],
            1 => desired.tls.client = [Source::None, Source::Managed][model.rng.below(2)],
            2 => desired.client_plaintext ^= true,
            3 => desired.server_only ^= true,
            4 => desired.options.snapshot_count = Some(model.rng.between(1000, 1003)),
            _ => {
                let may = [AccessLevel::Read, AccessLevel::ReadWrite, AccessLevel::Write][model.rng.below(3)];
                let to = ["c", "m"][model.rng.below(2)].into();
                let password = [None, Some("one"), Some("two")][model.rng.below(3)];
                let permissions = [Permission { from: "a".into(), to, may }];
                let permissions = permissions.into_iter().chain(password.map(Permission::password_mark));

                let user = (USER.to_owned(), permissions.collect());
                desired.users = Some(model.rng.per_mille(800).then_some(user).into_iter().collect());
            }
        }
    }

    let desired = &mut model.desired;
    desired.client_plaintext &= desired.tls.client.under_tls();
    desired.server_only &= desired.tls.client.under_tls() && desired.auth == Some(true);

    let desired = desired.clone();
    model.trace_event(|| {
        let plan::Desired { auth, tls, client_plaintext, server_only, users, .. } = desired;
        format!(
            "edit: auth {auth:?}, {tls:?}, plaintext {client_plaintext}, serverOnly {server_only}, {users:?}"
        )
    });
}

/// Starts or ends a fault of the admin password.
fn fault(model: &mut Model) {
    let access = model.access.as_mut().unwrap();
    if model.rng.per_mille(500) {
        access.is_password_blocked ^= true;
    } else {
        access.is_password_changed ^= access.store.users.contains_key(ADMIN);
    }

    let state = (access.is_password_blocked, access.is_password_changed);
    model.trace_event(|| format!("fault: the password is (blocked, changed): {state:?}"));
}

fn with_changes_of_security(model: &mut Model, mistake: Option<Mistake>) -> Result<(), Violation> {
    let is_password_blocked = model.rng.per_mille(300);
    model.access = Some(Access { is_password_blocked, mistake, ..Access::default() });
    model.inject = |_| {};
    (model.full, model.slow_nodes) = (false, false);
    model.policy.ca_lifetime *= 1000;
    model.policy.certificate_lifetime *= 1000;
    model.desired.size = ClusterSize::new(3).unwrap();
    model.desired.version = version("3.6.18");
    model.desired.users = Some(Default::default());
    model.desired.auth = model.rng.per_mille(400).then_some(true);
    if model.supervised {
        model.machines.nodes = true;
        (0..4).for_each(|_| model.machines.add());
    }

    let mut has_endpoint = false;
    for _ in 0..300 {
        let pause = model.rng.between(300, 1500);
        model.pass_time(pause)?;
        if model.formed.is_some() && model.rng.per_mille(40) {
            edit(model);
        }
        if model.rng.per_mille(15) {
            fault(model);
        }

        if model.now >= model.down_until {
            model.pass(None)?;
        }
        has_endpoint = check_routes(model, has_endpoint)?;
        check_watches(model)?;
    }

    converge(model)
}

/// Ends the faults, and checks that no rule holds the spec back any longer.
fn converge(model: &mut Model) -> Result<(), Violation> {
    let access = model.access.as_mut().unwrap();
    (access.is_password_blocked, access.is_password_changed) = (false, false);
    model.desired.auth = Some(true);
    model.faulty = false;

    let wait = waits::stall(model, None)?;
    let status = model.current_status()?;
    let is_green = status.holds(ConditionType::Ready) && status.holds(ConditionType::AuthReady);
    require(is_green, "converges when faults stop", || format!("{wait:?}: {:#?}", status.conditions))?;
    check_watches(model)
}

#[tag(seeded)]
#[test]
fn no_change_of_security_locks_anybody_out_or_leaves_access_behind() {
    let cover =
        run_seeds("no_change_of_security", seeds::range(100), |model| with_changes_of_security(model, None));
    assert_covered(&cover, &["access: a watch has outlived its permission", "auth: answer lost"]);
}

#[tag(gate)]
#[test]
fn every_mistake_about_access_is_caught() {
    for (mistake, invariant) in [
        (Mistake::TrustsPassword, KEEPS_ACCESS),
        (Mistake::AssumesNoClients, ENDS_ACCESS),
        (Mistake::AssumesNoClients, KEEPS_ROUTES),
        (Mistake::AssumesClients, STAYS_CLOSED),
    ] {
        let is_caught = (0..1000).any(|seed| {
            let result = with_changes_of_security(&mut Model::new(seed, false), Some(mistake));
            result.is_err_and(|violation| violation.invariant == invariant)
        });
        assert!(is_caught, "{mistake:?} never breaks {invariant:?}");
    }
}
