//! Runs a procedure of the manual step by step, so that a test can cause and check failures between the steps.
//!
//! A section is named by its page below `docs/` and its anchor, as in `runbooks/EtcdPausedLong#mitigation`.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs,
    io::Write,
    path::{Path, PathBuf},
    time::Instant,
};

use quorate_plan::version::Minor;
use tempfile::TempDir;

use crate::{
    SECONDS,
    etcd::binary,
    pages::{Block, Page},
    shell::{Shell, link_binaries},
    up::quorate_path,
};

/// Keeps exported variables between steps, confirms prompts on a pseudoterminal, and lets a search find nothing.
const PRELUDE: &str = r#"
. ./variables
trap 'export -p | command grep " ETCDCTL_" >>variables || true' EXIT
quorate() {
  case $1 in
    restore | recover) SHELL=$BASH script -qec "stty cols 999; quorate ${*@Q}" /dev/null <<<y ;;
    *) command quorate "$@" ;;
  esac
}
grep() { command grep "$@" || [ $? = 1 ]; }
"#;

/// Splits a page at its headings, and returns each part with its name.
pub fn sections(page: &Page) -> Vec<(String, Page)> {
    let lines: Vec<_> = page.text.lines().collect();
    let headings = page.prose().into_iter().filter(|(_, line)| is_heading(line));
    let starts: Vec<_> = headings.map(|(number, _)| number - 1).chain([lines.len()]).collect();
    let stem = page.path.strip_prefix("docs").unwrap().with_extension("");

    let mut sections = Vec::new();
    for (anchor, range) in page.anchors().into_iter().zip(starts.windows(2)) {
        // The padding keeps the line numbers.
        let text = "\n".repeat(range[0]) + &lines[range[0]..range[1]].join("\n");
        let name = format!("{}#{anchor}", stem.display());
        sections.push((name, Page { path: page.path.clone(), text }));
    }
    sections
}

fn is_heading(line: &str) -> bool {
    line.starts_with('#') && line.trim_start_matches('#').starts_with(' ')
}

fn ends_word(c: char) -> bool {
    !c.is_alphanumeric() && c != '_' && c != '-'
}

fn section(name: &str) -> Page {
    let page = Page::read(format!("docs/{}.md", name.split('#').next().unwrap()));
    let (_, section) = sections(&page)
        .into_iter()
        .find(|(candidate, _)| candidate == name)
        .unwrap_or_else(|| panic!("the manual has no section {name}"));
    section
}

/// An administrator's shell. When dropped, it asserts that no command block of a used section was left out.
pub struct Terminal {
    dir: TempDir,
    programs: PathBuf,
    placeholders: RefCell<BTreeMap<String, String>>,
    /// Whether the block at each location has been used.
    used: RefCell<BTreeMap<(PathBuf, usize), bool>>,
}

impl Terminal {
    /// Opens a terminal with quorate, etcd's programs and `more` in `PATH`.
    pub fn open(more: &[(&str, &Path)]) -> Self {
        Self::open_in(tempfile::tempdir().unwrap(), &quorate_path(), more)
    }

    /// Opens a terminal in which quorate runs without root, as the user of the directory `home`.
    pub fn on_workstation(home: &Path) -> Self {
        let dir = tempfile::tempdir_in(home).unwrap();
        let quorate = crate::workstation::wrap(&quorate_path(), home, dir.path());
        Self::open_in(dir, &quorate, &[])
    }

    fn open_in(dir: TempDir, quorate: &Path, more: &[(&str, &Path)]) -> Self {
        let etcd = binary(Minor::V3_6).path;
        let programs = link_binaries(dir.path(), more);
        link_binaries(dir.path(), &[("quorate", quorate)]);
        for name in ["etcd", "etcdctl", "etcdutl"] {
            link_binaries(dir.path(), &[(name, &etcd.with_file_name(name))]);
        }

        fs::write(dir.path().join("variables"), "").unwrap();
        Self { dir, programs, placeholders: RefCell::default(), used: RefCell::default() }
    }

    /// Returns the path of a file in the working directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Sets an environment variable for all later steps.
    pub fn export(&self, name: &str, value: &str) {
        let mut file = fs::File::options().append(true).open(self.path("variables")).unwrap();
        writeln!(file, "export {name}='{value}'").unwrap();
    }

    /// Forgets all environment variables. Files stay.
    pub fn new_shell(&self) {
        fs::write(self.path("variables"), "").unwrap();
    }

    /// Runs the commands in the notes that Helm has printed, with their indentation.
    pub fn paste_notes(&self, output: &str) -> String {
        let notes = output.split_once("NOTES:").unwrap().1;
        let commands: String = notes.split_inclusive('\n').filter(|line| line.starts_with("  ")).collect();
        self.sh(&commands)
    }

    /// Replaces a word, such as `MEMBER`, in all later steps.
    pub fn set(&self, placeholder: &str, value: &str) -> &Self {
        self.placeholders.borrow_mut().insert(placeholder.into(), value.into());
        self
    }

    /// Runs all command blocks of a section, and returns their output.
    pub fn run(&self, name: &str) -> String {
        let blocks = section(name).blocks().into_iter().filter(Block::is_run);
        let outputs: Vec<_> = blocks.map(|block| self.step(name, &block.text)).collect();
        assert!(!outputs.is_empty(), "{name} has nothing to run");
        outputs.concat()
    }

    /// Runs the diagnosis in an alert's runbook, and asserts that it shows `expected`.
    #[track_caller]
    pub fn diagnose(&self, alert: &str, expected: &str) {
        let output = self.run(&format!("runbooks/{alert}#diagnosis"));
        assert!(output.contains(expected), "{alert}: {expected:?} is not in\n{output}");
    }

    /// Runs the first block of a section that contains `text`, or else the first such inline code.
    pub fn step(&self, name: &str, text: &str) -> String {
        let (code, shown) = self.find(name, text);
        self.execute(name, &code, &shown)
    }

    /// Returns the code that [`Self::step`] would run.
    pub fn code(&self, name: &str, text: &str) -> String {
        self.fill(&self.find(name, text).0)
    }

    /// Runs commands of the test itself.
    pub fn sh(&self, code: &str) -> String {
        self.execute("test", code, "")
    }

    /// Returns a piece of code, and the output that the page shows for it.
    fn find(&self, name: &str, text: &str) -> (String, String) {
        let page = section(name);
        let blocks = page.blocks();
        let location = |block: &Block| (page.path.clone(), block.line);

        let mut used = self.used.borrow_mut();
        for block in blocks.iter().filter(|block| block.is_run()) {
            used.entry(location(block)).or_default();
        }

        if let Some(at) = blocks.iter().position(|block| block.text.contains(text)) {
            used.insert(location(&blocks[at]), true);
            let shown = blocks.get(at + 1).filter(|next| next.info == "text output");
            return (blocks[at].code(), shown.map(|block| block.text.clone()).unwrap_or_default());
        }

        let mut inline = page
            .prose()
            .into_iter()
            .flat_map(|(_, line)| line.split('`').skip(1).step_by(2));
        let Some(code) = inline.find(|code| code.contains(text)) else {
            panic!("{name} has no code with {text:?}");
        };
        (code.to_owned(), String::new())
    }

    fn fill(&self, code: &str) -> String {
        let placeholders = self.placeholders.borrow();
        let mut result = String::new();
        for part in code.split_inclusive(ends_word) {
            let (word, end) = part.split_at(part.trim_end_matches(ends_word).len());
            result.push_str(placeholders.get(word).map_or(word, String::as_str));
            result.push_str(end);
        }
        result
    }

    fn execute(&self, name: &str, code: &str, shown: &str) -> String {
        let code = self.fill(code);
        let start = Instant::now();
        println!("{name}$ {}", code.trim());

        let text = format!("```sh run{PRELUDE}{code}\n```\n```text output\n{shown}```\n");
        let shell = Shell {
            dir: self.dir.path().to_owned(),
            path_dirs: vec![self.programs.clone()],
            replacements: vec![],
            limit: SECONDS(420),
            variables: vec![],
        };
        shell.run(&Page { path: name.into(), text });

        // The first two lines mark the beginning of the block.
        let log = fs::read_to_string(self.path("page.log")).unwrap();
        let output: String = log.split_inclusive('\n').skip(2).collect();
        println!("{output:.4000}({:.1?})", start.elapsed());
        output
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let left_out: Vec<_> = self.used.get_mut().iter().filter(|(_, used)| !**used).collect();
        assert!(std::thread::panicking() || left_out.is_empty(), "blocks that were not run: {left_out:?}");
    }
}
