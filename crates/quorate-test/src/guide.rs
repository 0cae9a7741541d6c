//! Reads the code blocks of a client guide, so that the tests run what the manual shows.

use quorate_util::yaml;

use crate::{
    clients::{credentials, read},
    pages::Page,
    up::Up,
};

/// The addresses of the members in the guides.
const HOSTS: &str = "10.9.17.201:2379,10.9.17.202:2379,10.9.17.203:2379";
const ENDPOINTS: &str = "https://10.9.17.201:2379,https://10.9.17.202:2379,https://10.9.17.203:2379";

pub struct Guide(pub Page);

impl Guide {
    pub fn read(name: &str) -> Self {
        Self(Page::read(format!("docs/clients/{name}.md")))
    }

    /// Returns the only code block that contains `text`.
    pub fn block(&self, text: &str) -> String {
        let mut found: Vec<_> =
            self.0.blocks().into_iter().filter(|block| block.text.contains(text)).collect();
        assert_eq!(found.len(), 1, "blocks of {} with {text:?}", self.0.path.display());
        found.remove(0).code()
    }

    /// Returns the guide's EtcdUsers, as documents to append to a cluster's manifest.
    pub fn users(&self) -> String {
        let documents = self.0.blocks().into_iter().flat_map(|block| yaml::documents(&block.text));
        documents
            .filter(|document| document.contains("kind: EtcdUser"))
            .map(|document| format!("---\n{document}\n"))
            .collect()
    }

    /// Returns the block that contains `text`, with the addresses and the directories of a running cluster.
    pub fn settings(&self, text: &str, up: &Up, user: &str) -> String {
        let dir = credentials(up, user);
        let endpoints = read(&dir, "endpoints");
        self.block(text)
            .replace(HOSTS, &read(&dir, "hosts"))
            .replace(ENDPOINTS, &endpoints)
            .replace(&ENDPOINTS.replace(',', " "), &endpoints.replace(',', " "))
            .replace("/var/lib/quorate-users", up.dir().join("users").to_str().unwrap())
    }
}
