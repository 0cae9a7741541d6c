//! The files of the release page, which `scripts/release/run-step collect` makes from the builds.

use std::{fs, process::Command};

use quorate_test::{
    tag,
    tree::{self, output_text, run},
};
use quorate_util::yaml;
use serde_json::{Value, json};

const SOURCE: &str = "https://git.example.com/you/quorate";
const VERSION: &str = env!("CARGO_PKG_VERSION");
const PLATFORMS: [(&str, &str); 4] =
    [("darwin", "amd64"), ("darwin", "arm64"), ("linux", "amd64"), ("linux", "arm64")];

#[tag(go_tools)]
#[test]
fn the_charts_and_the_krew_manifest_link_to_the_repository() {
    let dir = tempfile::tempdir().unwrap();
    let archive = |os: &str, arch: &str| format!("quorate-cli-{VERSION}-{os}-{arch}.tar.gz");
    for (os, arch) in PLATFORMS {
        let assets = dir.path().join(format!("build/{arch}/assets"));
        let (platform, file) = (format!("{os}-{arch}"), dir.path().join("placeholder"));
        fs::write(&file, &platform).unwrap();
        let mut pack = Command::new(tree::path("scripts/build/krew-plugin"));
        pack.arg("pack").arg(assets).arg(platform).args([&file, &file]);
        output_text(&pack.output().unwrap()).unwrap();
    }
    let mut collect = Command::new(tree::path("scripts/release/run-step"));
    collect
        .args(["collect", "registry.example.com/you"])
        .env("RELEASE_DIR", dir.path())
        .env("SOURCE", SOURCE);
    output_text(&collect.output().unwrap()).unwrap();
    let asset = |name: &str| dir.path().join("assets").join(name).display().to_string();

    let krew: Value = yaml::from_str(&fs::read_to_string(asset("krew.yaml")).unwrap()).unwrap();
    let platforms = PLATFORMS.map(|(os, arch)| {
        let files = output_text(&run("tar".as_ref(), &["-tzf", &asset(&archive(os, arch))])).unwrap();
        assert_eq!(files, "quorate\nLICENSE\nNOTICES.txt\n", "krew's index requires a LICENSE");
        let sum = output_text(&run("sha256sum".as_ref(), &[&asset(&archive(os, arch))])).unwrap();
        json!({
            "selector": {"matchLabels": {"os": os, "arch": arch}},
            "uri": format!("{SOURCE}/releases/download/v{VERSION}/{}", archive(os, arch)),
            "sha256": sum[..64],
            "bin": "quorate",
        })
    });
    assert_eq!(krew["spec"]["platforms"], json!(platforms));

    for name in ["quorate", "etcd-cluster"] {
        let package = asset(&format!("{name}-{VERSION}.tgz"));
        let show = |part| output_text(&run(&tree::tool("helm"), &["show", part, &package])).unwrap();
        let chart: Value = yaml::from_str(&show("chart")).unwrap();
        assert_eq!((&chart["home"], &chart["sources"]), (&json!(SOURCE), &json!([SOURCE])), "{name}");
        let links: Value =
            yaml::from_str(chart["annotations"]["artifacthub.io/links"].as_str().unwrap()).unwrap();
        assert_eq!(links[0]["url"], format!("{SOURCE}/blob/v{VERSION}/docs/README.md"));
        let readme = show("readme");
        assert!(
            readme.contains(&format!("]({SOURCE}/blob/v{VERSION}/docs/")) && !readme.contains("](../"),
            "{readme}"
        );
    }
}
