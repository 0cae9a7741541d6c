//! Compares `quorate member list` with `etcdctl member list`, and tests the etcdctl wrapper of member Pods.

use std::{collections::BTreeSet, env, os::unix::fs::symlink, process::Command};

use quorate_plan::version::Minor;
use quorate_test::{etcd::binary, load::endpoints, up::Up};

pub fn lists_are_alike(up: &Up) {
    let etcdctl = up.binary.path.with_file_name("etcdctl");
    let tls = up.dir().join("tls");
    let theirs = |format: &str| {
        let output = Command::new(&etcdctl)
            .envs(
                [("CACERT", "ca.crt"), ("CERT", "client.crt"), ("KEY", "client.key")]
                    .map(|(name, file)| (format!("ETCDCTL_{name}"), tls.join(file))),
            )
            .args(["--endpoints", &endpoints(&up.dir())[0], "member", "list", "-w", format])
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };

    for format in ["simple", "table"] {
        let ours = up.succeed(&["member", "list", "-w", format]);
        let theirs = theirs(format);
        let lines = |text: &str| text.lines().map(str::to_owned).collect::<BTreeSet<_>>();
        // etcdctl sorts by the ID or not at all, depending on its version.
        assert_eq!(lines(&ours), lines(&theirs), "{ours}\n{theirs}");
    }

    let json = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap();
    let mut ours = json(&up.succeed(&["member", "list", "-o", "json"]));
    let mut theirs = json(&theirs("json"));
    for list in [&mut ours, &mut theirs] {
        // The responding member may differ.
        assert!(list["header"]["member_id"].take().is_u64());
        list["members"]
            .as_array_mut()
            .unwrap()
            .sort_by_key(|member| member["ID"].as_u64());
    }
    assert_eq!(ours, theirs);
}

/// In a Pod, the quorate binary is invoked as `etcdctl`, with the member's certificate in the environment.
pub fn takes_flags_beside_variables(up: &Up) {
    let dir = tempfile::tempdir().unwrap();
    let own = dir.path().join("etcdctl");
    symlink(env!("CARGO_BIN_EXE_quorate"), &own).unwrap();

    let files = [("cacert", "ca.crt"), ("cert", "client.crt"), ("key", "client.key")];
    let files = files.map(|(name, file)| (name, up.dir().join("tls").join(file).display().to_string()));
    let endpoint = endpoints(&up.dir()).remove(0);

    for minor in Minor::ALL {
        let theirs = binary(minor).path.with_file_name("etcdctl");
        let run = |path: &[&std::path::Path], variables: &[(&str, &str)], flags: &[String]| {
            let named = files
                .iter()
                .map(|(name, file)| (format!("ETCDCTL_{}", name.to_uppercase()), file));
            let path = env::join_paths(path).unwrap();
            Command::new(&own)
                .env("PATH", path)
                .envs(named)
                .envs(variables.iter().copied())
                .args(flags)
                .args(["get", "a"])
                .output()
                .unwrap()
        };

        let flag = |name: &str, value: &str| format!("--{name}={value}");
        let all: Vec<_> = files.iter().map(|(name, file)| flag(name, file)).collect();
        let endpoints = vec![flag("endpoints", &endpoint)];
        let path = [dir.path(), theirs.parent().unwrap()];
        for (variables, flags) in [
            (&[("ETCDCTL_ENDPOINTS", endpoint.as_str())][..], Vec::new()),
            (&[("ETCDCTL_ENDPOINTS", "http://127.0.0.1:1")], endpoints.clone()),
            (&[("ETCDCTL_API", "3")], [endpoints.clone(), all.clone()].concat()),
            (&[], [&endpoints[..], &all[..1]].concat()),
        ] {
            let output = run(&path, variables, &flags);
            assert!(output.status.success(), "etcdctl {minor} {variables:?} {flags:?}: {output:?}");
        }

        let alone = run(&path[..1], &[], &[]);
        assert_eq!(alone.status.code(), Some(4), "{alone:?}");
        assert!(String::from_utf8_lossy(&alone.stderr).contains("cannot find etcdctl in PATH"), "{alone:?}");
    }
}
