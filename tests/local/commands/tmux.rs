//! A real terminal for the commands.

use std::{
    path::Path,
    process::{Command, Output},
};

use quorate_test::etcd::wait_until;

/// A terminal on a private tmux server, which is killed on drop.
pub struct Terminal<'a> {
    pub socket: &'a Path,
}

impl Terminal<'_> {
    pub fn run(&self, arguments: &[&str]) -> Output {
        Command::new("tmux")
            .arg("-S")
            .arg(self.socket)
            .args(arguments)
            .output()
            .unwrap()
    }

    /// Runs a shell command in a window of 24 lines, which stays open afterwards.
    pub fn start(&self, columns: usize, command: &str) {
        let columns = columns.to_string();
        let command = format!("{command}; echo code $?; cat");
        let session = ["new-session", "-d", "-x", &columns, "-y", "24", "sh", "-c", &command];
        assert!(self.run(&[&["-u", "-f", "/dev/null"][..], &session].concat()).status.success());
    }

    /// Returns all output, also what has scrolled away, with each line that the terminal has wrapped in one piece.
    pub fn output(&self) -> String {
        let output = self.run(&["capture-pane", "-p", "-J", "-S", "-", "-t", "0"]);
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    }

    pub fn screen(&self) -> String {
        let output = self.run(&["capture-pane", "-p", "-t", "0"]);
        String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
    }

    pub fn colours(&self) -> String {
        String::from_utf8_lossy(&self.run(&["capture-pane", "-p", "-e", "-t", "0"]).stdout).into_owned()
    }

    pub fn wait(&self, description: &str, done: impl Fn(&str) -> bool) -> String {
        let mut screen = String::new();
        wait_until(description, || {
            screen = self.screen();
            done(&screen)
        });
        screen
    }
}

impl Drop for Terminal<'_> {
    fn drop(&mut self) {
        self.run(&["kill-server"]);
    }
}
