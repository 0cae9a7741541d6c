//! Models a spec that leaves TLS unset, and checks that only the spec changes whether a cluster accepts plain text.

use quorate_plan::{
    Side, Sides, Transport,
    certificates::Source,
    security::{Listeners, tls_source},
    transport::Listen,
};

use crate::{
    invariants::{Violation, require},
    model::Model,
};

pub const NEVER_WEAKENS: &str = "security weakens only if the spec says so";
pub const STAYS_PLAIN: &str = "a plaintext cluster stays so while TLS is unset";

#[derive(Default)]
pub struct Security {
    /// Whether the spec names no mode, so that the platform derives `Desired::tls`.
    pub is_unset: bool,
    /// How all members have listened at some point since the spec last asked for anything else.
    established: Sides<Option<Listen>>,
    /// The transport of the first member of a restore or recovery, which the platform lists with the other members.
    pub successor: Option<Transport>,
}

impl Model {
    /// Reads the spec's TLS settings at the start of a pass, as the platform does.
    pub fn read_tls_spec(&mut self) {
        for side in Side::ALL {
            self.establish(side);
            if self.security.is_unset {
                *self.desired.tls.get_mut(side) = self.default_source(side);
            }
        }
    }

    fn default_source(&self, side: Side) -> Source {
        let listeners = Listeners {
            is_formed: self.record.cluster_id.is_some(),
            members: self.transports().map(|transport| transport.get(side).listen).collect(),
            volumes: self.volumes.iter().map(|volume| volume.transport.get(side).listen).collect(),
            was_plaintext: *self.configurations.record.security.plaintext.get(side),
        };
        tls_source(None, &listeners)
    }

    fn transports(&self) -> impl Iterator<Item = &Transport> {
        self.members
            .iter()
            .map(|member| &member.transport)
            .chain(&self.security.successor)
    }

    fn establish(&mut self, side: Side) {
        let mut established = *self.security.established.get(side);
        if established.is_none() && self.formed.is_some() {
            established = self.common_listener(side);
        }

        *self.security.established.get_mut(side) =
            established.filter(|listen| self.spec_keeps(side, *listen));
    }

    fn common_listener(&self, side: Side) -> Option<Listen> {
        let first = self.transports().next()?.get(side).listen;
        self.transports()
            .all(|transport| transport.get(side).listen == first)
            .then_some(first)
    }

    /// Returns whether the spec gives no reason to change a listener.
    fn spec_keeps(&self, side: Side, listen: Listen) -> bool {
        let asks_for_plaintext = side == Side::Client && self.desired.client_plaintext;
        match listen {
            Listen::Plain => self.security.is_unset,
            Listen::Both => false,
            Listen::Tls if self.security.is_unset => !asks_for_plaintext,
            Listen::Tls => !asks_for_plaintext && *self.desired.tls.get(side) != Source::None,
        }
    }
}

/// Checks the listeners of every member, including one that has yet to start.
pub fn check(model: &Model) -> Result<(), Violation> {
    model.transports().try_for_each(|transport| check_transport(model, transport))
}

fn check_transport(model: &Model, transport: &Transport) -> Result<(), Violation> {
    for side in Side::ALL {
        let Some(established) = *model.security.established.get(side) else {
            continue;
        };

        let listen = transport.get(side).listen;
        let invariant = if established == Listen::Tls {
            NEVER_WEAKENS
        } else {
            STAYS_PLAIN
        };
        require(listen == established, invariant, || {
            format!("a member's {side} listener is {listen:?}, and the cluster's was {established:?}")
        })?;
    }
    Ok(())
}
