//! Further cases of [`crate::v2`].

use quorate_plan::version::Minor;
use quorate_test::{SECONDS, etcd::binary, tag, up::Up};

use crate::{bad_input::wait_for, v2::put_v2_key};

#[tag(soak)]
#[test]
fn v2_data_blocks_an_upgrade_and_the_suggested_remedy_works() {
    let (old, new) = (binary(Minor::V3_5), binary(Minor::V3_6));
    let mut up = Up::prepare(&old, 3);
    up.others.push(new.clone());
    up.write_manifest(&format!(
        "{{size: 3, version: {}, etcd: {{extraArgs: {{enable-v2: 'true'}}}}}}",
        old.version
    ));
    up.run();
    up.wait_ready(3);
    let members = up.names();
    put_v2_key(&up.status().members[0].client_url);

    let pids = || members.iter().map(|name| up.member_pid(name)).collect::<Vec<_>>();
    let held = |fields: &str| {
        let before = pids();
        up.write_manifest(&format!("{{size: 3, version: {}, etcd: {{{fields}}}}}", new.version));
        wait_for(&up, "Progressing", "True", &["v2 data", "snapshotCount: 1", "write-only-skip-check}"]);
        assert_eq!(pids(), before, "no member is restarted");
    };
    let rolled = |version: String, fields: &str| {
        let before = pids();
        up.write_manifest(&format!("{{size: 3, version: {version}, etcd: {{{fields}}}}}"));
        up.wait(&format!("{version} with {fields:?}"), SECONDS(180), |status| {
            status.is("Ready") && pids().iter().zip(&before).all(|(now, before)| now != before)
        });
    };
    let remedy = "snapshotCount: 1, extraArgs: {v2-deprecation: write-only-skip-check}";
    held("");
    rolled(old.version.to_string(), remedy);
    rolled(new.version.to_string(), remedy);
    rolled(new.version.to_string(), "");
    assert_eq!(up.names(), members, "no member was replaced");
}
