//! Models the deletion of a cluster on Kubernetes, and the adoption of its volumes by a new cluster of the same name.

use std::collections::BTreeSet;

use quorate_plan::{Admission, MemberName, Record, Scheme, Sides, Step, Transport, World, configuration};

use crate::{effects::StepResult, invariants::Violation, model::Model};

impl Model {
    /// Deletes the cluster, keeps the volumes, and creates the cluster again with `bootstrap.adopt`.
    pub fn recreate_cluster(&mut self, keeps_secrets: bool) {
        // The security that the cluster has reached must outlast it.
        self.read_tls_spec();

        for mut member in std::mem::take(&mut self.members) {
            member.stop_process(self.now, 0, "");
            self.volumes.push(member);
        }
        self.record = Record::default();
        self.formed = None;
        self.configurations.record = Default::default();
        if !keeps_secrets {
            self.certificates = Sides::default();
            self.client_leaf = Sides::default();
        }

        self.desired.adopt = true;
        self.trace_event(|| "edit: the cluster is deleted, and created again to adopt its volumes".into());
    }

    pub fn plaintext_volumes(&self) -> BTreeSet<MemberName> {
        let plaintext = self
            .volumes
            .iter()
            .filter(|volume| volume.transport.peer.listen.has(Scheme::Http));
        plaintext.map(|volume| volume.name.clone()).collect()
    }

    /// Executes a step. An adoption needs the observation, from which the reconciler completes the member.
    pub fn adopt_or_execute(&mut self, world: &World, step: &Step) -> Result<StepResult, Violation> {
        match step {
            Step::Adopt { name, transport, .. } => Ok(self.adopt(world, name, transport)),
            _ => self.execute(step),
        }
    }

    fn adopt(&mut self, world: &World, name: &MemberName, transport: &Transport) -> StepResult {
        let index = self
            .volumes
            .iter()
            .position(|volume| volume.name == *name)
            .ok_or("no such volume")?;
        let config = configuration::for_volume(world, name, transport.clone());

        let mut member = self.volumes.remove(index);
        member.created = self.now;
        member.version = config.version;
        member.options = config.options.clone();
        member.transport = config.transport.clone();
        member.pod = self.build_pod(member.uid, &config, false);
        member.admission = Some(Admission::over_data());
        member.draining = None;
        member.returned = None;

        self.record.serial = self.names.len() as u64;
        self.members.push(member);
        self.coverage.hit("adopt");
        Ok(())
    }
}
