//! Renders a cluster's two Services: the headless peer Service and the client Service.

use k8s_openapi::{
    api::core::v1::{Service, ServicePort, ServiceSpec},
    apimachinery::pkg::util::intstr::IntOrString,
};
use kube::ResourceExt;
use quorate_api::EtcdCluster;
use quorate_member::guard::protocol::{CLIENT_PORT, CLIENT_TLS_PORT, PEER_PORT};
use quorate_plan::{Scheme, transport::Listen};
use serde_json::Value;

use super::{hash, merge, meta, names, reserved, template};
use crate::{
    error::{RenderError, Template},
    labels,
};

/// Renders the headless peer Service. It includes unready members, which must find each other to become
/// ready.
pub fn peer_service(cluster: &EtcdCluster) -> Service {
    let name = cluster.name_any();
    let spec = ServiceSpec {
        cluster_ip: Some("None".into()),
        publish_not_ready_addresses: Some(true),
        selector: Some(meta::selector(&name)),
        // Numeric target ports match every member regardless of its TLS mode, so its name always resolves.
        ports: Some(vec![
            port("peer", PEER_PORT, IntOrString::Int(PEER_PORT.into())),
            port("client", CLIENT_PORT, IntOrString::Int(CLIENT_PORT.into())),
        ]),
        ..ServiceSpec::default()
    };
    service(labels::peer_service(&name), spec, cluster)
}

/// Renders the client Service and merges `spec.services.client` into it. `listens` holds each member's client
/// listen mode.
///
/// # Errors
/// Fails if `spec.services.client` is not a valid Service template.
pub fn client_service(cluster: &EtcdCluster, listens: &[Listen]) -> Result<Service, RenderError> {
    let name = cluster.name_any();
    let spec = ServiceSpec {
        selector: Some(meta::selector(&name)),
        ports: Some(client_ports(listens)),
        ..ServiceSpec::default()
    };
    let service = service(labels::client_service(&name), spec, cluster);
    let Some(desired) = cluster.spec.services.as_ref().and_then(|services| services.client.as_ref()) else {
        return Ok(service);
    };

    let invalid = |reason: String| RenderError::Template {
        template: Template::ClientService,
        object: format!("Service {name}"),
        reason,
    };
    template::check_service(desired).map_err(invalid)?;

    let mut merged: Value = serde_json::to_value(service).map_err(|error| invalid(error.to_string()))?;
    merge::merge(&mut merged, &reserved::strip_service(desired).0);
    let mut service: Service = serde_json::from_value(merged).map_err(|error| invalid(error.to_string()))?;
    mark(&mut service);
    Ok(service)
}

/// Returns the ports of the client Service.
///
/// A connection may reach any member, so the standard port is plaintext only while all members accept
/// plaintext, and TLS otherwise. The TLS port always uses TLS, so clients can move to it one at a time.
fn client_ports(listens: &[Listen]) -> Vec<ServicePort> {
    let all_accept = |scheme| listens.iter().all(|listen| listen.has(scheme));
    let standard_target = if all_accept(Scheme::Http) {
        names::CLIENT
    } else {
        names::CLIENT_TLS
    };

    let mut ports = vec![port("client", CLIENT_PORT, IntOrString::String(standard_target.into()))];
    if !listens.is_empty() && all_accept(Scheme::Https) {
        ports.push(port("client-tls", CLIENT_TLS_PORT, IntOrString::String(names::CLIENT_TLS.into())));
    }
    ports
}

fn service(name: String, spec: ServiceSpec, cluster: &EtcdCluster) -> Service {
    let mut service = Service { metadata: meta::for_cluster(name, cluster), spec: Some(spec), status: None };
    mark(&mut service);
    service
}

/// Sets a Service's fingerprint annotation. The previous fingerprint is excluded from the hash.
fn mark(service: &mut Service) {
    if let Some(annotations) = &mut service.metadata.annotations {
        annotations.remove(labels::FINGERPRINT);
    }

    let meta = &service.metadata;
    let fingerprint = hash::fingerprint(&(&meta.labels, &meta.annotations, &service.spec));
    meta::set_fingerprint(&mut service.metadata, fingerprint);
}

fn port(name: &str, port: u16, target: IntOrString) -> ServicePort {
    ServicePort {
        name: Some(name.to_owned()),
        port: i32::from(port),
        target_port: Some(target),
        protocol: Some("TCP".into()),
        ..ServicePort::default()
    }
}
