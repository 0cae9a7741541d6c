//! The agent's request handlers.

use std::rc::Rc;

use jiff::Timestamp;
use quorate_plan::TrialError;
use quorate_util::files;
use serde_json::{Value, to_value};
use tokio::time::Instant;

use super::{Agent, ports};
use crate::{
    error::{HostsError, Result},
    hosts::{
        listen::ListenFile,
        platform::HostsPlatform,
        protocol::{AgentView, Order, Report, Request, complete_change},
        stored_state::{Replica, Uncommitted},
    },
    supervisor::requests,
};

impl Agent {
    pub(super) async fn handle(&self, request: Request) -> Result<Value> {
        let leading = self.current_leadership();

        let response = match request {
            Request::Report => self.report().to_json(),
            Request::View => to_value(AgentView {
                replica: self.known_state(leading.as_deref()),
                status: leading.and_then(|platform| platform.status()),
                election_error: self.election_error.borrow().clone(),
            }),
            Request::Order(agent, replica, order) => {
                // If the order is for another agent, the report tells the caller which agent it reached.
                if agent == self.id() {
                    self.execute_order(*replica, order).await?.to_json()
                } else {
                    self.report().to_json()
                }
            }
            Request::Change(change) => {
                let leading = leading.ok_or(HostsError::NotLeading)?;
                let change = complete_change(change, &leading.replica().state.cluster.spec);
                to_value(leading.request_change(change).await?)
            }
            Request::ChangeSettings(amendment) => {
                to_value(leading.ok_or(HostsError::NotLeading)?.request_change(amendment.into()).await?)
            }
            Request::RotatePassword(replaced) => {
                to_value(leading.ok_or(HostsError::NotLeading)?.rotate_password(&replaced).await?)
            }
            Request::ReplaceCas(cas) => {
                to_value(leading.ok_or(HostsError::NotLeading)?.replace_cas(&cas).await?)
            }
            Request::Flags(name) => to_value(self.members.flags(self.check_own_member(&name)?)?),
            Request::Log(log) => {
                let name = self
                    .member()
                    .ok_or_else(|| HostsError::NotFound("the host has no member".into()))?;
                to_value(log.read(&self.dir.member(&name))?)
            }
            Request::Listen(true) => to_value(self.listeners.open(&ListenFile::read(&self.dir)?)),
            Request::Listen(false) => {
                self.listeners.close();
                to_value(Vec::<u16>::new())
            }
            Request::Dial(sockets) => to_value(ports::unreachable(sockets).await),
            Request::Down(down) => to_value(self.down(down).await?),
            Request::Wipe => to_value(self.wipe().await?),
            Request::TryFirstMember(template) => to_value(self.try_first_member(&template).await?),
            Request::TryStore(name, store) => to_value(Box::pin(self.try_store(&name, &store)).await?),
            Request::Examine(name) => to_value(Box::pin(self.examine(&name)).await?),
            Request::CheckStore(query) => to_value(query.run().await),
            Request::Seed(order) => to_value(self.seed(&order).await?),
        };

        Ok(response?)
    }

    /// Returns the platform of this agent if it leads. After `quorate down` it no longer does, although the reconciler
    /// stops only when its pass has ended.
    fn current_leadership(&self) -> Option<Rc<HostsPlatform>> {
        let platform = self.leading.borrow().clone()?;
        if !platform.is_leader() || self.is_down() {
            return None;
        }

        Some(platform)
    }

    /// A leader's own copy is the newest, but may lack an edit that reached its agent during the election.
    fn known_state(&self, leading: Option<&HostsPlatform>) -> Option<Replica> {
        let own = self.replica();
        let newest = leading.map(HostsPlatform::replica).or(own.clone())?;

        let mut known = Replica::clone(&newest);
        if let Some(own) = own {
            known.state.merge_uncommitted(&own.state);
        }
        Some(known)
    }

    async fn execute_order(&self, replica: Replica, order: Order) -> Result<Report> {
        if let Some(known) = self.replica() {
            let cluster = &known.state.cluster;
            if cluster.uid != replica.state.cluster.uid {
                return Err(HostsError::Refused(format!(
                    "the host belongs to another cluster ({})",
                    cluster.name
                )));
            }
            if replica.state.stamp.is_fenced_by(known.state.stamp) {
                return Err(HostsError::NotLeading);
            }
        }

        // An order that does not come from an elected leader must not delay a campaign.
        let state = &replica.state;
        let is_committed = state.extras.uncommitted == Uncommitted::default();
        let has_elected_leader = state.stamp.term > 0;
        if is_committed && has_elected_leader {
            self.last_order_at.set(Some(Instant::now()));
        } else if is_committed {
            self.last_order_at.set(None);
        }

        self.merge_state(replica);

        let mut has_skipped_trial = false;
        match order {
            Order::Follow => {}
            Order::Keep => self.save()?,
            Order::WriteCredentials => {
                self.save()?;
                self.distribute_credentials().await;
                self.share_credentials();
            }
            Order::Start(name) => {
                self.to_start.replace(Some(name));
                self.reconcile_member().await?;
            }
            Order::Restart(name) => self.restart(&name, None).await?,
            Order::Recreate(name, template) => self.restart(&name, Some(&template)).await?,
            Order::Try(trial) => match Box::pin(self.run_trial(*trial)).await? {
                Err(TrialError::Skipped) => has_skipped_trial = true,
                result => result?,
            },
            Order::Snapshot(name, to) => self.members.snapshot(self.check_own_member(&name)?, to)?,
        }

        Ok(Report { has_skipped_trial, ..self.report() })
    }

    async fn down(&self, down: bool) -> Result<()> {
        if !down {
            if files::exists(&self.dir.down_request())? {
                self.requested_start.set(true);
            }
            self.wake.notify_one();
            return Ok(files::remove(&self.dir.down_request())?);
        }

        requests::write_request(&self.dir.down_request(), Timestamp::now())?;
        self.stop_member().await
    }

    async fn wipe(&self) -> Result<()> {
        self.down(true).await?;

        let _working = self.working.lock().await;
        if let Some(name) = self.member() {
            files::remove_dir(self.dir.member(&name).root())?;
        }
        for path in [self.dir.removed(), self.dir.seeds()] {
            files::remove_dir(&path)?;
        }
        crate::supervisor::own_files::remove_snapshots(&self.dir)?;

        self.leave_cluster()
    }
}
