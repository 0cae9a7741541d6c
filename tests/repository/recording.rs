//! The README's recording can be regenerated.

use std::{fs, process::Command};

use quorate_test::{ports::PortRange, tag, tree};

#[tag(soak)]
#[test]
fn the_recording_shows_a_scale_out_and_a_repair() {
    let (file, ports) = (tempfile::NamedTempFile::new().unwrap(), PortRange::claim());
    let mut record = Command::new(tree::path("scripts/generate/recording"));
    record
        .arg(file.path())
        .env("QUORATE", env!("CARGO_BIN_EXE_quorate"))
        .env("PORT", ports.first.to_string());
    tree::output_text(&record.output().unwrap()).unwrap();
    let image = fs::read_to_string(file.path()).unwrap();
    let (before, after) = image.split_once("a disk fails").unwrap();
    assert!(
        before.contains("done: 5 of 5 members are ready") && after.contains("5 of 5 members are ready"),
        "{image}"
    );
    assert!(before.contains('●') && before.contains("CLIENT URL"), "the panel and the table: {image}");
}
