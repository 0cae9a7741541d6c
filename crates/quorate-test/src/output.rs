//! Checks and uses the output of a command.

use std::process::Output;

use crate::up::quorate_path;

#[track_caller]
pub fn succeeds(output: &std::process::Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Asserts the exit code of a command and returns its standard error.
#[track_caller]
pub fn assert_exit_code(output: &Output, code: i32) -> String {
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{text}{}", String::from_utf8_lossy(&output.stdout));
    text
}

#[track_caller]
pub fn assert_contains_all(text: &str, expected: &[&str]) {
    for word in expected {
        assert!(text.contains(word), "{word:?} is not in\n{text}");
    }
}

/// Runs the undo command in the output of a restore with a shell, in another directory.
pub fn undo(output: &str) -> Output {
    let line = output.lines().find_map(|line| line.strip_prefix("undo      ")).expect(output);
    let path = format!("{}:{}", quorate_path().parent().unwrap().display(), std::env::var("PATH").unwrap());

    std::process::Command::new("bash")
        .args(["-c", &format!("{line} --yes")])
        .env("PATH", path)
        .env_remove("QUORATE_DIR")
        .current_dir("/")
        .output()
        .unwrap()
}
