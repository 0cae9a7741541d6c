use super::*;
use crate::manifest::ManifestError;

fn read(text: &str) -> Result<Option<Vec<HostSpec>>, ManifestError> {
    Ok(super::read(text)?.map(|(hosts, _)| hosts))
}

fn host(fields: &str) -> HostSpec {
    read(&format!("kind: EtcdHosts\nhosts: [{{{fields}}}]"))
        .unwrap()
        .unwrap()
        .remove(0)
}

#[test]
fn hosts_are_read_or_refused_with_the_cause() {
    let one = "{name: a, address: 10.0.0.1}";
    for body in [format!("hosts: [{one}]"), format!("metadata: {{name: x}}\nspec: {{hosts: [{one}]}}")] {
        let hosts = read(&format!("kind: Other\n---\nkind: EtcdHosts\n{body}")).unwrap();
        assert_eq!(hosts, Some(vec!["a=10.0.0.1".parse().unwrap()]));
    }
    assert_eq!(read("kind: EtcdCluster"), Ok(None));
    assert!(
        read("kind: etcdHost")
            .unwrap_err()
            .to_string()
            .contains("etcdHost: use EtcdHosts")
    );
    for (host, cause) in [
        ("name: b, address: 10.0.0.1", "unique name and address"),
        ("name: a, address: 10.0.0.2", "unique name and address"),
        ("name: b, address: 10.0.0.999", "not an IP address or a DNS name"),
        ("name: b, address: 'b.example:2379'", "not an IP address or a DNS name"),
        ("name: b, address: 127.0.0.1", "cannot reach b"),
        ("name: b, address: localhost", "cannot reach b"),
        ("name: b", "missing"),
        ("name: 'b c', address: 10.0.0.2", "is not a valid host or zone name"),
        ("name: b, address: 10.0.0.2, zon: x", "unknown field"),
        ("name: b, address: 10.0.0.2, ssh: -v", "not a valid SSH destination"),
        ("name: b, address: 10.0.0.2, port: 443", "between 1024 and 65530"),
        ("name: b, address: 10.0.0.2, listen: [127.0.0.1]", "add the local address"),
        ("name: b, address: 10.0.0.2, listen: [10.0.0.2], listenPeer: [10.1.0.2]", "add the local address"),
    ] {
        let message = read(&format!("kind: EtcdHosts\nhosts: [{one}, {{{host}}}]"))
            .unwrap_err()
            .to_string();
        assert!(message.contains(cause), "{host}: {message}");
    }
    for (field, cause) in [
        ("tls: {secretName: ca}", "set only folder"),
        ("metadataa: {name: a}", "unknown field"),
        ("credentialGroups: {pg: 'a;b'}", "not a valid name of a Unix group"),
    ] {
        let message = read(&format!("kind: EtcdHosts\n{field}")).unwrap_err().to_string();
        assert!(message.contains(cause), "{field}: {message}");
    }
}

#[test]
fn names_and_ports_appear_in_sockets() {
    let text = "kind: EtcdHosts\nport: 4000\nhosts:\n- {name: a, address: A.example}\n\
                - {name: b, address: b.example, port: 2379}\n- {name: c, address: 'fd00::3'}";
    let hosts = read(text).unwrap().unwrap();
    let sockets: Vec<_> = hosts.iter().map(|host| host.socket(host.client_port())).collect();
    assert_eq!(sockets, ["a.example:4000", "b.example:2379", "[fd00::3]:4000"]);
    assert_eq!(hosts[1], "b=b.example".parse().unwrap());
}

#[test]
fn an_omitted_listen_address_never_widens_a_cluster() {
    let private = [host("name: a, address: 10.0.0.1, listen: [10.0.0.1, 127.0.0.1]")];
    let open = [host("name: a, address: 10.0.0.1")];
    for (cluster, fields, expected) in [
        (&private, "name: a, address: 10.0.0.1", "10.0.0.1 127.0.0.1"),
        (&private, "name: a, address: 10.0.0.9", "10.0.0.9 127.0.0.1"),
        (&private, "name: a, address: a.example", "10.0.0.1 127.0.0.1"),
        (&private, "name: a, address: 10.0.0.1, listen: [0.0.0.0]", ""),
        (&private, "name: b, address: 10.0.0.2", "10.0.0.2 127.0.0.1"),
        (&open, "name: b, address: 10.0.0.2", ""),
    ] {
        let completed = host(fields).completed(cluster).unwrap();
        for side in Side::ALL {
            let addresses: Vec<_> = completed.listens_on(side).iter().map(ToString::to_string).collect();
            assert_eq!(addresses.join(" "), expected, "{fields}");
        }
    }
    assert!(
        host("name: b, address: b.example")
            .completed(&private)
            .unwrap_err()
            .contains("set listen")
    );
}
