//! Compares a real cluster with the model.

use quorate_plan::status::ClusterStatus;

use super::{
    Site,
    actions::{BILLING, PREFIXES},
    credentials::{Caller, Ledger},
    model::{Cluster, Holder, Request},
    probe::{Member, Watch, watched_key},
    quorate,
};
use crate::scenario::{client::file, eventually, printed};

/// The conditions of a green status.
const GREEN: [&str; 3] = ["Ready", "SpecApplied", "AuthReady"];

struct HeldWatch {
    watch: Watch,
    caller: Caller,
    member: String,
}

/// The cluster at one site, and what the last step has left of its clients.
pub struct Deployment<S> {
    pub site: S,
    /// Names the cluster in messages.
    name: &'static str,
    /// The last green status.
    status: ClusterStatus,
    members: Vec<Member>,
    /// The current credentials. The administrator's come first.
    published: Vec<Caller>,
    watches: Vec<HeldWatch>,
}

impl<S: Site> Deployment<S> {
    pub fn new(site: S, name: &'static str) -> Self {
        let status = ClusterStatus::default();
        Self { site, name, status, members: Vec::new(), published: Vec::new(), watches: Vec::new() }
    }

    /// Waits for a green status for which `is_current` holds. That function gets the previous green status first.
    pub fn wait_until_green(&mut self, step: &str, is_current: fn(&ClusterStatus, &ClusterStatus) -> bool) {
        self.status = eventually(&format!("{step}: the status of {} is green", self.name), || {
            let output = quorate(self.site.platform(), &["status", "-o", "json"]);
            let status: ClusterStatus =
                serde_json::from_slice(&output.stdout).map_err(|_| printed(&output))?;

            if GREEN.iter().all(|condition| status.is(condition)) && is_current(&self.status, &status) {
                Ok(status)
            } else {
                Err(printed(&output))
            }
        });
    }

    /// Waits until the published credentials work, and returns them. A Secret or a file may follow the status with a delay.
    pub fn read_credentials(&mut self, step: &str, model: &Cluster) -> &[Caller] {
        let description = format!("{step}: the credentials that {} publishes work", self.name);
        (self.members, self.published) = eventually(&description, || {
            // On hosts, this command updates the files in the cluster directory.
            quorate(self.site.platform(), &["status"]);
            let members = self.read_members()?;

            let mut published = Vec::new();
            for holder in model.holders() {
                let caller = self.read_caller(step, model, holder, &members[0]);
                published.push(caller.map_err(|error| format!("{holder:?}: {error}"))?);
            }
            Ok((members, published))
        });

        &self.published
    }

    fn read_members(&self) -> Result<Vec<Member>, String> {
        let platform = self.site.platform();
        let files = platform.admin_files();

        let mut members = Vec::new();
        for member in &self.status.members {
            let endpoint = platform.endpoint(member);
            let ca = if endpoint.url.starts_with("https") {
                Some(file(&files, "ca.crt")?)
            } else {
                None
            };
            members.push(Member { name: member.name.clone(), endpoint, ca });
        }
        Ok(members)
    }

    fn read_caller(
        &self,
        step: &str,
        model: &Cluster,
        holder: Holder,
        member: &Member,
    ) -> Result<Caller, String> {
        let (name, files) = match holder {
            Holder::Admin => ("the administrator", self.site.platform().admin_files()),
            Holder::User(name) => (name, self.site.user_files(name)),
        };

        let description = format!("{name} that {} published in {step}", self.name);
        let caller = Caller::from_files(&files, model.published(holder), description)?;
        member.login(&caller.secrets).get(&member.endpoint, BILLING)?;
        Ok(caller)
    }

    /// Returns each difference between what the model allows and what the credentials in the ledger reach.
    pub fn check(&mut self, step: &str, model: &Cluster, ledger: &Ledger) -> Vec<String> {
        let mut findings = Vec::new();

        for (held, is_open) in self.poll_watches(step, "earlier") {
            let request = Request::Watch(held.watch.prefix);
            if is_open && !model.reach(held.caller.identity).contains(&request) {
                let problem =
                    format!("still gets events from its earlier {request:?}, expected that watch to end");
                findings.push(self.finding(step, &held.member, &held.caller, &problem));
            }
        }

        for caller in ledger.callers(&self.published) {
            findings.extend(self.probe(step, model, &caller));
        }

        // A watch that never worked would prove nothing by its silence after the next step.
        for (held, is_open) in self.poll_watches(step, "new") {
            if is_open {
                self.watches.push(held);
            } else {
                let problem = format!("lost its new watch of {}, expected an event", held.watch.prefix);
                findings.push(self.finding(step, &held.member, &held.caller, &problem));
            }
        }

        findings
    }

    /// Compares what a client reaches on each member with the model, and keeps the watches that it could open.
    fn probe(&mut self, step: &str, model: &Cluster, caller: &Caller) -> Vec<String> {
        let expected = model.reach(caller.identity);

        let mut findings = Vec::new();
        for member in &self.members {
            let description = self.finding(step, &member.name, caller, "is admitted or refused");
            let (found, watches) = eventually(&description, || member.probe(&caller.secrets));

            let is_right = found == expected || (found.is_empty() && model.may_refuse(caller.identity));
            if !is_right {
                let problem = format!("reaches {found:?}, expected {expected:?}");
                findings.push(self.finding(step, &member.name, caller, &problem));
            }

            for watch in watches {
                self.watches
                    .push(HeldWatch { watch, caller: caller.clone(), member: member.name.clone() });
            }
        }
        findings
    }

    /// Writes to the watched keys. Takes all watches, and returns whether each has delivered that write.
    fn poll_watches(&mut self, step: &str, kind: &str) -> Vec<(HeldWatch, bool)> {
        let value = format!("for the {kind} watches of {step}");
        let member = &self.members[0];
        let admin = member.login(&self.published[0].secrets);
        for prefix in PREFIXES {
            eventually(&format!("{step}: the administrator writes to {}", self.name), || {
                admin.put(&member.endpoint, &watched_key(prefix), &value)
            });
        }

        let mut polled = Vec::new();
        for mut held in std::mem::take(&mut self.watches) {
            let is_open = held.watch.delivers(&value).unwrap_or_else(|error| {
                let problem = format!("has a watch that neither delivers a write nor ends: {error}");
                panic!("{}", self.finding(step, &held.member, &held.caller, &problem))
            });
            polled.push((held, is_open));
        }
        polled
    }

    fn finding(&self, step: &str, member: &str, caller: &Caller, problem: &str) -> String {
        format!("{step}: in {} ({member}), {caller} {problem}", self.name)
    }

    /// Does what `etcdctl user passwd quorate-admin` does.
    pub fn set_admin_password_in_etcd(&self, password: &str) {
        let member = &self.members[0];
        let admin = member.login(&self.published[0].secrets);
        admin
            .call(&member.endpoint, async |etcd| etcd.user_change_password("quorate-admin", password).await)
            .expect("the administrator changes the password");
    }

    /// Deletes the cluster with its data. The watches are closed first, because etcd would wait for them.
    pub fn delete(&mut self) {
        self.watches.clear();
        self.site.delete();
    }
}
