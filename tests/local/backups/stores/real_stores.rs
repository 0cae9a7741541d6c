//! Every operation on backups, against MinIO and Azurite.

use std::fs;

use quorate_plan::version::Minor;
use quorate_test::{
    cloud::Cloud,
    contents,
    etcd::{binary, wait_until},
    output::{assert_contains_all, succeeds},
    tag, tree,
    up::Up,
};

use crate::{
    backups::{fill, listed, put, restore, restored, serve, with, with_client},
    bad_input::wait_for,
};

/// Records, backs up, verifies, keeps and restores a cluster, and returns it. `settings` override those of the `cloud`.
fn use_store(cloud: &Cloud, url: &str, settings: &[(&str, &str)]) -> Up {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    up.environment = cloud.settings();
    up.environment
        .extend(settings.iter().map(|&(name, value)| (name.into(), value.into())));
    with(&up, &format!("backup: {{store: {{url: '{url}'}}, schedule: 0 0 29 2 *, continuous: true}}"));
    serve(&mut up);
    wait_for(&up, "Recording", "True", &[]);
    with_client(&up, fill);
    let (point, expected) = (put(&up, "marker").to_string(), with_client(&up, contents::all));
    // Deleted values stay in the database file, and make it large enough for a multipart upload.
    with_client(&up, async |client| {
        for number in 0..112 {
            client.put("large", vec![number; 1 << 17], None).await.unwrap();
        }
        for key in ["large", "marker"] {
            client.delete(key, None).await.unwrap();
        }
    });
    assert_contains_all(&up.succeed(&["backup"]), &["verified  yes"]);
    let last = put(&up, "last");
    wait_until("the last write is recorded", || {
        let list = up.succeed(&["backup", "list", "--store", url, "-o", "json"]);
        serde_json::from_str::<serde_json::Value>(&list).unwrap()["ranges"][0]["untilRevision"] == last
    });

    let etcd = up.binary.path.to_str().unwrap();
    up.succeed(&["backup", "verify", "--store", url, "--etcd", etcd]);
    let first = listed(&up, url, "time").remove(0);
    for (verb, is_kept) in [("keep", true), ("release", false)] {
        up.succeed(&["backup", verb, "--store", url, "--backup", first.as_str().unwrap()]);
        assert_eq!(listed(&up, url, "retention")[0].as_str().unwrap().starts_with("kept"), is_kept);
    }
    assert_eq!(restored(&up, url, "latest").0, with_client(&up, contents::all));
    succeeds(&restore(&up, url, &["--yes", "--at", &point]));
    up.wait_ready(3);
    assert_eq!(with_client(&up, contents::all), expected);
    for condition in ["BackedUp", "Recording"] {
        wait_for(&up, condition, "True", &[]);
    }
    up
}

/// Asserts that retention deletes an expired backup in MinIO. Returns the path of that backup for `mc`.
fn expire_a_backup(cloud: &Cloud, up: &Up) -> String {
    let back_up = || up.succeed(&["backup", "--store", "s3://backups/etcd/other", "--keep", "14d"]);
    let young = back_up().split_whitespace().nth(1).unwrap().replace("s3://", "store/");
    let old = format!("{}/2020-01-01T00-00-00.000Z/", young.rsplit_once('/').unwrap().0);
    cloud.mc(&format!("cp --recursive {young}/ {old}"));
    assert_contains_all(&back_up(), &["retention 1 older than 14d deleted"]);
    assert_eq!(cloud.mc(&format!("ls --recursive {old}")), "");
    old
}

#[tag(soak)]
#[test]
fn in_azurite() {
    use_store(&Cloud::azurite(), "az://backups/etcd", &[]);
}

#[tag(soak)]
#[test]
fn in_minio_with_object_lock() {
    let dir = tempfile::tempdir().unwrap();
    let cloud = Cloud::minio(dir.path());
    cloud.mc("mb --with-lock store/backups");
    cloud.mc("retention set --default compliance 1d store/backups");
    let up = use_store(&cloud, "s3://backups/etcd", &[("AWS_CHECKSUM_ALGORITHM", "sha256")]);
    let expired = expire_a_backup(&cloud, &up);
    assert_contains_all(
        &cloud.mc(&format!("ls --versions {expired}")),
        &["DEL snapshot.db", "PUT snapshot.db"],
    );
}

#[tag(soak)]
#[test]
fn in_minio_with_the_policy_of_the_manual_and_a_kms_key() {
    let dir = tempfile::tempdir().unwrap();
    let (cloud, file) = (Cloud::minio(dir.path()), dir.path().join("policy.json"));
    let page = tree::read("docs/reference/backup-stores.md");
    let policy = page.split("```").find_map(|block| block.strip_prefix("json")).unwrap();
    fs::write(&file, policy.replace("my-bucket", "backups")).unwrap();
    cloud.mc("mb store/backups");
    cloud.mc("admin user add store quorate testtest");
    cloud.mc(&format!("admin policy create store manual {}", file.display()));
    cloud.mc("admin policy attach store manual --user quorate");
    let settings = [
        ("AWS_ACCESS_KEY_ID", "quorate"),
        ("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms"),
        ("AWS_SSE_KMS_KEY_ID", "backups"),
    ];
    let up = use_store(&cloud, "s3://backups/etcd", &settings);
    let objects = cloud.mc("stat --recursive --json store/backups/etcd/");
    assert!(
        objects.contains("snapshot.db") && objects.lines().all(|object| object.contains("aws:kms")),
        "{objects}"
    );
    expire_a_backup(&cloud, &up);
}
