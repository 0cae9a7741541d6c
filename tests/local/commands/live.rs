//! The live view of `quorate up`, observed through tmux.

use quorate_plan::version::Minor;
use quorate_test::{etcd::binary, output::assert_contains_all, tag, up::Up};

use super::tmux::Terminal;

fn explain_fits_on_a_small_screen(up: &Up) {
    let socket = up.dir().with_file_name("tmux-explain");
    let terminal = Terminal { socket: &socket };
    terminal.start(80, &format!("{:?} explain --dir {:?}", up.quorate, up.dir()));

    let screen = terminal.wait("`explain` to exit", |screen| screen.contains("code "));
    assert_contains_all(&screen, &["cluster demo: ", "`-o json`", "code 0"]);
}

#[tag(soak, programs)]
#[test]
fn the_live_view_shows_the_members_and_is_cleared_on_exit() {
    let mut up = Up::prepare(&binary(Minor::V3_6), 3);
    let socket = up.dir().with_file_name("tmux");
    let terminal = Terminal { socket: &socket };
    assert!(
        terminal
            .run(&["-f", "/dev/null", "new-session", "-d", "-x", "110", "-y", "40", "sh"])
            .status
            .success()
    );
    let command = format!(
        "exec 3>&1; PS1='$ '; clear; {} up --dir {} --etcd {} --port {}; echo code $?",
        env!("CARGO_BIN_EXE_quorate"),
        up.dir().display(),
        up.binary.path.display(),
        up.port()
    );
    terminal.run(&["send-keys", "-l", &command]);
    terminal.run(&["send-keys", "Enter"]);
    let screen = terminal.wait("the members", |screen| screen.contains("the cluster matches the spec"));
    let lines: Vec<_> = screen.lines().collect();
    let view = &lines[lines.len() - 5..];
    assert!(view[0].starts_with("ready 3/3  version 3.6."), "{screen}");
    assert_eq!(view[4], "the cluster matches the spec", "an idle cluster has no spinner: {screen}");
    let names = up.names();
    for name in &names {
        let rows: Vec<_> = view.iter().filter(|line| line.contains(name.as_str())).collect();
        assert!(rows.len() == 1 && rows[0].starts_with("  ● ") && rows[0].contains("http://127"), "{screen}");
    }
    assert_eq!(lines.iter().filter(|line| line.starts_with("ready ")).count(), 1, "one view: {screen}");
    assert!(
        lines[..lines.len() - 5]
            .iter()
            .any(|line| line.contains("the cluster is ready")),
        "{screen}"
    );
    assert_eq!(screen.matches(" INFO ").count(), 1, "the log would scroll that line away: {screen}");
    assert!(terminal.colours().contains("\u{1b}[32m●"));

    explain_fits_on_a_small_screen(&up);

    up.succeed(&["scale", "5"]);
    up.wait_ready(5);
    up.succeed(&["scale", "3"]);
    let screen = terminal.wait("the scale-in", |screen| screen.contains("waiting for its clients to move"));
    let work = screen.lines().rfind(|line| line.contains("ScaleIn: ")).unwrap();
    assert!(
        work.contains(" ScaleIn: removing demo-") && !work.starts_with("ScaleIn"),
        "the line starts with a spinner: {screen}"
    );
    assert_contains_all(&screen, &["○ demo-", "its clients are being drained"]);
    up.wait_ready(3);
    terminal.wait("the scale-in to finish", |screen| screen.contains("ready 3/3"));

    terminal.run(&["send-keys", "C-c"]);
    let screen = terminal.wait("`up` to exit", |screen| screen.contains("code "));
    assert_contains_all(&screen, &["stopping the members", "stopped all members", "code 0"]);
    assert!(
        !screen.contains('●')
            && !screen.contains("ready 3/3")
            && !screen.contains("the cluster matches the spec"),
        "the view is cleared: {screen}"
    );
    // The terminal is usable afterwards: output starts at the beginning of a line.
    terminal.run(&["send-keys", "-l", "echo all is well"]);
    terminal.run(&["send-keys", "Enter"]);
    terminal.wait("the output of echo", |screen| screen.lines().any(|line| line == "all is well"));
    assert!(up.processes().is_empty());
    up.kill();
}
