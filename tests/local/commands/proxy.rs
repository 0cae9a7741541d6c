//! Commands reach the API server through the same proxy as kubectl. The test proxies listen on loopback.

use std::{
    io::{Read, Write},
    net::{TcpListener, TcpStream},
    process::{Command, Output},
    sync::{Arc, mpsc},
    thread,
};

use quorate_test::output::{assert_contains_all, assert_exit_code};
use rustls::{ServerConfig, ServerConnection, StreamOwned, pki_types::PrivateKeyDer};

/// Reads the head of an HTTP request.
fn head(stream: &mut impl Read) -> Option<String> {
    let (mut read, mut byte) = (Vec::new(), [0]);
    while !read.ends_with(b"\r\n\r\n") {
        stream.read_exact(&mut byte).ok()?;
        read.push(byte[0]);
    }
    String::from_utf8(read).ok()
}

/// Accepts a SOCKS5 or CONNECT request and sends it to `sender`, then acts as an API server without clusters.
fn relay(mut stream: impl Read + Write, sender: &mpsc::Sender<String>) -> Option<()> {
    let mut first = [0];
    stream.read_exact(&mut first).ok()?;
    if first == [5] {
        // SOCKS5 greeting: one method, no authentication.
        stream.read_exact(&mut [0; 2]).ok()?;
        stream.write_all(&[5, 0]).ok()?;
        // SOCKS5 request: version, CONNECT, reserved, domain name type, and the length of the name.
        let mut target = [0; 5];
        stream.read_exact(&mut target).ok()?;
        let mut name = vec![0; usize::from(target[4]) + 2];
        stream.read_exact(&mut name).ok()?;
        let port = name.split_off(name.len() - 2);
        let port = u16::from_be_bytes([port[0], port[1]]);
        sender.send(format!("{}:{port}", String::from_utf8(name).ok()?)).ok()?;
        stream.write_all(&[5, 0, 0, 1, 0, 0, 0, 0, 0, 0]).ok()?;
    } else {
        sender.send(format!("{}{}", char::from(first[0]), head(&mut stream)?)).ok()?;
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").ok()?;
    }
    let list = r#"{"apiVersion":"quorate.dev/v1alpha1","kind":"EtcdClusterList","metadata":{},"items":[]}"#;
    loop {
        head(&mut stream)?;
        let length = list.len();
        let response =
            format!("HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: {length}\r\n\r\n");
        stream.write_all(format!("{response}{list}").as_bytes()).ok()?;
    }
}

/// Starts a proxy. Returns its port, a receiver of its requests, and its TLS certificate.
fn proxy(tls: bool) -> (u16, mpsc::Receiver<String>, String) {
    let issued = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(issued.signing_key.serialize_der()).unwrap();
    let provider = Arc::new(quorate_etcd::crypto_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap();
    let config = config
        .with_no_client_auth()
        .with_single_cert(vec![issued.cert.der().clone()], key)
        .unwrap();
    let config = Arc::new(config);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let (sender, receiver) = mpsc::channel();
    let serve = move |stream: TcpStream| {
        if tls {
            let session = ServerConnection::new(Arc::clone(&config)).unwrap();
            relay(StreamOwned::new(session, stream), &sender)
        } else {
            relay(stream, &sender)
        }
    };
    // The command opens one connection at a time. The thread runs until the test binary exits.
    thread::spawn(move || listener.incoming().flatten().map(serve).for_each(drop));
    (port, receiver, issued.cert.pem())
}

/// Runs `quorate status` against an API server that is reachable only through a proxy.
fn status(proxy_url: &str, variables: &[(&str, &str)], authority: &str) -> Output {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("kubeconfig");
    let trusted = dir.path().join("ca.crt");
    std::fs::write(&trusted, authority).unwrap();
    let text = format!(
        "{{apiVersion: v1, kind: Config, current-context: c, contexts: [{{name: c, context: {{cluster: k, user: u}}}}],\n\
         clusters: [{{name: k, cluster: {{server: 'http://api.invalid:8080', proxy-url: '{proxy_url}', \
         certificate-authority: '{}'}}}}], users: [{{name: u, user: {{}}}}]}}",
        trusted.display()
    );
    std::fs::write(&file, text).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    for name in ["HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY", "QUORATE_DIR"] {
        command.env_remove(name).env_remove(name.to_lowercase());
    }
    command.envs(variables.iter().copied());
    command
        .args(["status", "--namespace", "a", "--kubeconfig"])
        .arg(file)
        .output()
        .unwrap()
}

#[test]
fn the_api_server_is_reached_through_the_proxy_that_kubectl_uses() {
    for (scheme, credentials, by_environment, expected) in [
        ("http", "", false, "CONNECT api.invalid:8080 HTTP/1.1\r\n"),
        ("http", "", true, "CONNECT api.invalid:8080 HTTP/1.1\r\n"),
        ("http", "eve:p%40ss@", false, "\r\nProxy-Authorization: Basic ZXZlOnBAc3M=\r\n"),
        ("https", "", false, "CONNECT api.invalid:8080 HTTP/1.1\r\n"),
        ("socks5", "", false, "api.invalid:8080"),
    ] {
        let (port, requested, authority) = proxy(scheme == "https");
        let url = format!("{scheme}://{credentials}127.0.0.1:{port}");
        let output = if by_environment {
            status("", &[("HTTP_PROXY", &url)], &authority)
        } else {
            // The proxy-url in the kubeconfig overrides the environment.
            status(&url, &[("HTTP_PROXY", "http://127.0.0.1:1"), ("NO_PROXY", "*")], &authority)
        };
        assert_contains_all(&assert_exit_code(&output, 4), &["no EtcdCluster found in namespace a"]);
        assert_contains_all(&requested.try_recv().unwrap(), &[expected]);
    }
}

#[test]
fn an_unusable_proxy_is_reported_without_its_password() {
    let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    for (url, expected) in [
        (format!("ftp://eve:secret@{closed}"), "must start with http://, https:// or socks5://"),
        (format!("http://eve:secret@{closed}"), &*format!("through the proxy {closed}")),
    ] {
        let output = assert_exit_code(&status(&url, &[], ""), 1);
        assert_contains_all(&output, &[expected]);
        assert!(!output.contains("secret"), "{output}");
    }
}
