use std::collections::BTreeMap;

use quorate_api::EtcdMemberSpec;
use quorate_pki::Certificate;
use quorate_plan::transport::{Channel, Transport};

use super::*;
use crate::render;

const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);

fn now() -> Timestamp {
    "2026-01-01T00:00:00Z".parse().unwrap()
}

fn apply(entries: Entries, data: &mut BTreeMap<String, String>) {
    for (name, text) in entries {
        match text {
            Some(text) => data.insert(name, text),
            None => data.remove(&name),
        };
    }
}

/// Adds a CA to the entries in `stored`.
fn add_ca(stored: &mut BTreeMap<String, String>, at: Timestamp) -> CaSet {
    let known = if stored.is_empty() {
        CaSet::default()
    } else {
        CaSet::from_entries(stored)
    };
    apply(known.with_another("demo", at, 10 * YEAR).unwrap(), stored);
    CaSet::from_entries(stored)
}

fn source(authorities: CaSet) -> CertificateSource {
    CertificateSource { authorities, ..CertificateSource::default() }
}

/// Returns an external source with one certificate for members and clients, signed by `signs`.
/// `authorities` is its CA bundle, and `trusted` lists the CAs that the members trust.
fn external_source(signs: &pki::Ca, authorities: &[&pki::Ca], trusted: &[&pki::Ca]) -> CertificateSource {
    let request = Request { common_name: "all".into(), names: vec!["*.demo-peers".into()] };
    let issued = signs.issue(&request, now(), YEAR).unwrap();
    let entries = [
        ("ca.crt", authorities.iter().map(|ca| ca.certificate()).collect()),
        ("tls.crt", issued.certificate),
        ("tls.key", issued.key.reveal().to_owned()),
    ];
    let entries = entries.map(|(name, text)| (name.to_owned(), text)).into();
    let pki::ExternalCertificate { authorities, leaf } =
        pki::ExternalCertificate::from_entries(&entries, now());
    let ids: BTreeSet<_> = trusted.iter().map(|ca| ca.id().clone()).collect();
    CertificateSource {
        authorities,
        members: leaf.clone(),
        clients: leaf,
        trust: crate::certificates::source::MemberTrust { by_all: Some(ids.clone()), by_any: ids },
        is_external: true,
        ..CertificateSource::default()
    }
}

fn ids(known: &CaSet) -> Vec<CaId> {
    known.certificates().into_iter().map(|ca| ca.id).collect()
}

fn member(peers: &[CaId]) -> EtcdMember {
    let spec: EtcdMemberSpec = serde_json::from_value(serde_json::json!({
        "cluster": "demo", "clusterUid": "c", "serial": 1, "version": "3.6.16", "image": "etcd",
    }))
    .unwrap();
    let mut member = EtcdMember::new("demo-a", spec);
    let peer = Channel { listen: Listen::Tls, trust: peers.iter().cloned().collect() };
    member.spec.transport = Transport { peer, client: Channel::default() };
    member
}

fn due(member: &EtcdMember, data: &SecretData, peer: CaSet, at: Timestamp) -> Result<Vec<String>, String> {
    entries(member, data, peer, at).map(|entries| entries.into_keys().collect())
}

fn entries(member: &EtcdMember, data: &SecretData, peer: CaSet, at: Timestamp) -> Result<Entries, String> {
    let known = Sides { peer: source(peer), client: CertificateSource::default() };
    let names = |side| render::certificate_names("demo", "ns", "cluster.local", "demo-a", side);
    member_entries(member, data, &known, names, &[], at, YEAR).map_err(|error| error.to_string())
}

#[test]
fn a_member_gets_a_certificate_and_keeps_it_until_renewal() {
    let mut stored = BTreeMap::new();
    let known = add_ca(&mut stored, now());
    let member = member(&ids(&known));
    let mut data = SecretData::new();
    apply(entries(&member, &data, known, now()).unwrap(), &mut data);
    assert_eq!(data.keys().collect::<Vec<_>>(), ["peer-ca.crt", "peer.crt", "peer.key"]);
    let leaf = Certificate::read(&data["peer.crt"]).unwrap();
    for name in ["demo-a.demo-peers.ns.svc.cluster.local", "demo-peers.ns.svc.cluster.local", "127.0.0.1"] {
        assert!(leaf.names.iter().any(|san| san == name), "{name}: {:?}", leaf.names);
    }
    let again = |data: &SecretData, at| due(&member, data, CaSet::from_entries(&stored), at).unwrap();
    assert_eq!(again(&data, now()), [""; 0]);
    assert_eq!(again(&data, now() + YEAR * 2 / 3), ["peer.crt", "peer.key"], "renewed in time");
    let mut corrupt = data.clone();
    corrupt.insert("peer.key".into(), "garbage".into());
    assert_eq!(again(&corrupt, now()), ["peer.crt", "peer.key"]);
    assert!(observe_member_leaf("demo-a", &corrupt, Side::Peer, &CaSet::from_entries(&stored)).is_none());
    assert_eq!(
        observe_member_leaf("demo-a", &data, Side::Peer, &CaSet::from_entries(&stored))
            .unwrap()
            .holder,
        "demo-a"
    );
}

#[test]
fn the_ca_bundle_follows_the_member_template_through_a_rotation() {
    let mut stored = BTreeMap::new();
    let old = ids(&add_ca(&mut stored, now()));
    let mut data = SecretData::new();
    apply(entries(&member(&old), &data, CaSet::from_entries(&stored), now()).unwrap(), &mut data);
    let later = now() + Duration::from_secs(60);
    let both = ids(&add_ca(&mut stored, later));
    assert_eq!(
        due(&member(&old), &data, CaSet::from_entries(&stored), later).unwrap(),
        [""; 0],
        "same template"
    );
    apply(entries(&member(&both), &data, CaSet::from_entries(&stored), later).unwrap(), &mut data);
    assert_eq!(pki::bundle(&data["peer-ca.crt"]).unwrap().len(), 2);
    apply(CaSet::appointing(&both[1]), &mut stored);
    let files = due(&member(&both), &data, CaSet::from_entries(&stored), later).unwrap();
    assert_eq!(files, ["peer.crt", "peer.key"], "reissued");
    apply(entries(&member(&both), &data, CaSet::from_entries(&stored), later).unwrap(), &mut data);
    apply(CaSet::without(&both[0]), &mut stored);
    assert_eq!(due(&member(&both), &data, CaSet::from_entries(&stored), later).unwrap(), [""; 0]);
    let files = due(&member(&both[1..]), &data, CaSet::from_entries(&stored), later).unwrap();
    assert_eq!(files, ["peer-ca.crt"]);
}

#[test]
fn without_a_ca_existing_certificates_are_kept_and_none_is_issued() {
    let mut stored = BTreeMap::new();
    let known = add_ca(&mut stored, now());
    let member = member(&ids(&known));
    let mut data = SecretData::new();
    let missing = entries(&member, &data, CaSet::default(), now()).unwrap_err();
    assert!(missing.contains("restore the Secret"), "{missing}");
    apply(entries(&member, &data, known, now()).unwrap(), &mut data);
    let mut keyless = stored.clone();
    keyless.retain(|name, _| !name.ends_with(".key"));
    assert_eq!(due(&member, &data, CaSet::from_entries(&keyless), now()).unwrap(), [""; 0]);
    data.remove("peer.key");
    let message = due(&member, &data, CaSet::from_entries(&keyless), now()).unwrap_err();
    assert!(message.contains("cannot issue peer certificates"), "{message}");
}

#[test]
fn the_client_secret_holds_the_ca_bundle() {
    let mut stored = BTreeMap::new();
    let known = add_ca(&mut stored, now());
    let mut data = SecretData::new();
    apply(client_entries(&data, &source(known), now(), YEAR).unwrap(), &mut data);
    assert_eq!(data.keys().collect::<Vec<_>>(), ["ca.crt", "tls.crt", "tls.key"]);
    let both = add_ca(&mut stored, now() + Duration::from_secs(60));
    let changed = client_entries(&data, &source(both), now(), YEAR).unwrap();
    assert_eq!(changed.keys().collect::<Vec<_>>(), ["ca.crt"]);
}

#[test]
fn an_external_certificate_is_copied_once_every_member_trusts_its_ca() {
    let [old, new] = ["old", "new"].map(|name| pki::Ca::generate(name, now(), 10 * YEAR).unwrap());
    let ids = [old.id().clone(), new.id().clone()];
    let external = |signs, trusted: &[&pki::Ca]| external_source(signs, &[&old, &new], trusted);
    let files = |member: &EtcdMember, data: &SecretData, peer| {
        let known = Sides { peer, client: CertificateSource::default() };
        let created = member_entries(member, data, &known, |_| Vec::new(), &[], now(), YEAR);
        created.map_err(|error| error.to_string())
    };
    let mut data = SecretData::new();
    let message = files(&member(&ids), &data, external(&new, &[&old])).unwrap_err();
    assert!(message.contains("until every member trusts that CA"), "{message}");
    apply(files(&member(&ids[..1]), &data, external(&old, &[&old])).unwrap(), &mut data);
    assert_eq!(data.keys().collect::<Vec<_>>(), ["peer-ca.crt", "peer.crt", "peer.key"]);
    let waiting = files(&member(&ids), &data, external(&new, &[&old])).unwrap();
    assert_eq!(waiting.into_keys().collect::<Vec<_>>(), ["peer-ca.crt"], "some trust only the old CA");
    let taken = files(&member(&ids), &data, external(&new, &[&old, &new])).unwrap();
    assert_eq!(taken.into_keys().collect::<Vec<_>>(), ["peer-ca.crt", "peer.crt", "peer.key"]);
    let lost = source(CaSet::unusable("the Secret is gone".into()));
    assert!(files(&member(&ids[..1]), &data, lost).unwrap().is_empty(), "the copy stays in use");
}

#[test]
fn clients_trust_the_old_ca_while_members_still_use_it() {
    let [old, new] = ["old", "new"].map(|name| pki::Ca::generate(name, now(), 10 * YEAR).unwrap());
    let external = |signs, trusted| external_source(signs, &[signs], &[trusted]);
    let mut data = SecretData::new();
    apply(client_entries(&data, &external(&old, &old), now(), YEAR).unwrap(), &mut data);
    let before = data["tls.crt"].clone();
    apply(client_entries(&data, &external(&new, &old), now(), YEAR).unwrap(), &mut data);
    assert_eq!((pki::bundle(&data["ca.crt"]).unwrap().len(), &data["tls.crt"]), (2, &before));
    apply(client_entries(&data, &external(&new, &new), now(), YEAR).unwrap(), &mut data);
    assert_eq!(pki::bundle(&data["ca.crt"]).unwrap().len(), 1);
    assert_ne!(data["tls.crt"], before);
}
