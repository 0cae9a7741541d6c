//! The real kube-apiserver.

use std::{fs, process::Command};

use quorate_plan::version::Minor;
use quorate_test::{
    clients::{AUTHENTICATION, Process, Rotation, credentials, read, start},
    etcd::{binary, cached_programs},
    guide::Guide,
    ports::free_port,
    tag,
    up::Up,
};

use super::poll;

/// The single restart shows that the API server loads a reissued certificate on its own.
#[tag(soak, clients)]
#[test]
fn kube_apiserver_needs_one_restart_for_a_ca_rotation() {
    let guide = Guide::read("kube-apiserver");
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let binary = cached_programs().join("kube-apiserver");
    assert!(binary.exists(), "this test needs {}", binary.display());
    start(&mut up, AUTHENTICATION, &guide.users());

    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    fs::write(dir.path().join("tokens"), "token,admin,1,system:masters\n").unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    fs::write(dir.path().join("accounts.key"), key.serialize_pem()).unwrap();
    fs::write(dir.path().join("accounts.pub"), key.public_key_pem()).unwrap();
    let flags = format!(
        "{} --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --endpoint-reconciler-type=none \
         --secure-port={port} --cert-dir=. --token-auth-file=tokens --service-account-issuer=test \
         --service-account-key-file=accounts.pub --service-account-signing-key-file=accounts.key",
        guide.settings("--etcd-servers", &up, "kubernetes")
    );
    let serve = || {
        let mut command = Command::new(&binary);
        Process::start(command.current_dir(&dir).args(flags.split_whitespace()), dir.path().join("log"))
    };
    let kubectl = |expected: &str| {
        let flags = format!(
            "--kubeconfig=/dev/null --cache-dir=. --server=https://127.0.0.1:{port} \
             --certificate-authority=apiserver.crt --token=token {expected}"
        );
        poll(expected, || {
            let mut command = Command::new(binary.with_file_name("kubectl"));
            command
                .current_dir(&dir)
                .args(flags.split(' '))
                .output()
                .unwrap()
                .status
                .success()
        });
    };
    let server = serve();
    kubectl("get --raw /readyz");
    kubectl("create configmap before");

    let files = credentials(&up, "kubernetes");
    let certificate = read(&files, "tls.crt");
    let rotation = Rotation::request(&up, "kubernetes");
    rotation.wait_for_new_ca(&up);
    // Stopping the operator holds the rotation for as long as the restart takes, as a long window would.
    up.kill();
    drop(server);
    let server = serve();
    kubectl("get --raw /readyz");
    assert_eq!(read(&files, "tls.crt"), certificate, "the API server started with the old certificate");
    up.run();
    rotation.wait(&up);

    kubectl("create configmap after");
    kubectl("get configmap before after");
    kubectl("get --raw /readyz/etcd");
    assert!(!server.log().contains("permission denied"));
}
