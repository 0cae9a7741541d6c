//! Access to the files of the repository, and to the tools that process them.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use quorate_util::yaml;
use serde_json::Value;

/// The root directory of the repository.
pub const ROOT: &str = {
    let own = env!("CARGO_MANIFEST_DIR");
    own.split_at(own.len() - "/crates/quorate-test".len()).0
};

/// Objects by kind, namespace and name.
pub type Objects = BTreeMap<(String, String, String), Value>;

/// Returns the absolute path of a file in the repository.
pub fn path(relative: &str) -> PathBuf {
    Path::new(ROOT).join(relative)
}

/// Reads a file in the repository.
pub fn read(relative: &str) -> String {
    fs::read_to_string(path(relative)).unwrap_or_else(|error| panic!("{relative}: {error}"))
}

/// Runs a program in the repository root.
pub fn run(binary: &Path, arguments: &[&str]) -> Output {
    let output = Command::new(binary).args(arguments).current_dir(ROOT).output();
    output.unwrap_or_else(|error| panic!("{}: {error}", binary.display()))
}

/// Returns the stdout of a successful command, or the stderr of a failed command as the error.
pub fn output_text(output: &Output) -> Result<String, String> {
    if output.status.success() {
        Ok(String::from_utf8(output.stdout.clone()).unwrap())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).into_owned())
    }
}

/// Returns the path of a developer tool, which `scripts/install-tool` installs if necessary.
pub fn tool(name: &str) -> PathBuf {
    let found = output_text(&run(&path("scripts/install-tool"), &[name]));
    PathBuf::from(found.unwrap_or_else(|error| panic!("this test needs {name}: {error}")).trim())
}

/// Parses the objects of a manifest. Panics on a duplicate.
pub fn objects(manifest: &str) -> Objects {
    let mut all = Objects::new();
    for document in yaml::documents(manifest) {
        let object: Value = yaml::from_str(&document).unwrap();
        if object.is_null() {
            continue;
        }

        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let metadata = &object["metadata"];
        let key = (text(&object["kind"]), text(&metadata["namespace"]), text(&metadata["name"]));
        assert!(all.insert(key.clone(), object).is_none(), "duplicate object {key:?}");
    }
    all
}

/// Returns the object of a kind. Panics unless there is exactly one.
pub fn only<'a>(objects: &'a Objects, kind: &str) -> &'a Value {
    let found: Vec<_> = objects.iter().filter(|((other, ..), _)| other == kind).collect();
    assert_eq!(found.len(), 1, "objects of kind {kind}");
    found[0].1
}
