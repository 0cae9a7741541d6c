//! How the scenario operates a cluster in local mode.

use quorate_plan::status::{MemberStatus, Status};

use super::{
    Platform, USER,
    client::{Files, read_files},
};
use crate::up::Up;

impl Platform for Up {
    fn create(&mut self, fields: &[&str]) {
        self.apply(&fields.join(", "), "");
        self.run();
    }

    fn change_spec(&mut self, fields: &[&str], _: Option<&str>) {
        self.apply(&fields.join(", "), "");
    }

    fn add_user(&mut self, fields: &[&str], manifest: &str) {
        self.apply(&fields.join(", "), manifest);
    }

    fn program(&self) -> std::path::PathBuf {
        self.quorate.clone()
    }

    fn flags(&self, command: &str) -> Vec<String> {
        let store = self.dir().with_file_name("store");
        let mut flags = vec![format!("--dir={}", self.dir().display())];
        match command {
            "backup" => flags.push(format!("--to={}", store.display())),
            "restore" => flags.push(format!("--from={}", store.display())),
            _ => {}
        }
        if ["restore", "recover"].contains(&command) {
            flags.extend([format!("--etcd={}", self.binary.path.display()), format!("--port={}", self.port)]);
        }

        flags
    }

    fn published_status(&self) -> Option<Status> {
        quorate_util::files::read_yaml(&self.dir().join("status.yaml")).unwrap()
    }

    fn admin_files(&self) -> Files {
        read_files(&self.dir(), &["tls", "login"])
    }

    fn user_files(&self) -> Files {
        read_files(&self.dir().join("users"), &[USER])
    }

    fn process(&self, member: &MemberStatus) -> String {
        self.member_pid(&member.name).expect("the member runs").to_string()
    }

    fn has_storage(&self, member: &MemberStatus) -> bool {
        self.member_dir(&member.name).exists()
    }

    fn lose(&mut self, members: &[&MemberStatus]) {
        let output = super::command(&*self, &["down"]);
        assert!(output.status.success(), "{}", super::printed(&output));
        assert_eq!(self.join(), Some(0));

        for member in members {
            self.delete_data(&member.name);
        }
    }

    fn after_recovery(&mut self, _: &MemberStatus, _: &str) {
        self.run();
    }

    fn logs(&self) -> String {
        self.log()
    }

    fn diagnostics(&self) -> String {
        format!("output of `up`:\n{}", self.log())
    }
}
