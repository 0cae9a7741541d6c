//! The live terminal view: one line for each member and one for the operation in progress.

use std::{collections::BTreeMap, io::stderr, time::Duration};

use indicatif::{HumanBytes, MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use quorate_plan::status::{ClusterStatus, ConditionType, MemberStatus};

use super::{layout::Layout, table};

/// The line templates while an operation is in progress, and while the cluster is idle.
const BUSY_TEMPLATE: &str = "{spinner}{msg}";
const IDLE_TEMPLATE: &str = "{msg}";
/// The header starts with a blank line. When the terminal echoes `^C`, the view shifts by one line and its
/// first line stays on the screen.
const HEADER_TEMPLATE: &str = " \n{wide_msg}";

/// Draws on standard error and clears itself when dropped. Anything worth keeping is logged above the view or
/// printed afterwards.
#[derive(Debug)]
pub(crate) struct LiveView {
    lines: MultiProgress,
    head: ProgressBar,
    members: BTreeMap<String, ProgressBar>,
    work: ProgressBar,
}

impl LiveView {
    pub(crate) fn new() -> Self {
        let lines = MultiProgress::with_draw_target(ProgressDrawTarget::stderr());
        let head = lines.add(line(HEADER_TEMPLATE));
        let work = lines.add(line(IDLE_TEMPLATE));
        Self { lines, head, members: BTreeMap::new(), work }
    }

    /// Returns the target that log lines must be written to in order to appear above the view.
    pub(crate) fn lines(&self) -> MultiProgress {
        self.lines.clone()
    }

    /// Draws a status.
    pub(crate) fn show(&mut self, status: &ClusterStatus) {
        self.head.set_message(format!(
            "ready {}/{}  version {}  {}",
            super::status::ready_members(status),
            status.size,
            status.version.as_deref().unwrap_or("-"),
            status.get(ConditionType::Ready).map_or("-", |ready| ready.reason.as_str())
        ));
        self.show_members(status);
        self.show_operation(status);
    }

    fn show_members(&mut self, status: &ClusterStatus) {
        self.members.retain(|name, bar| {
            let stays = status.members.iter().any(|member| member.name == *name);
            if !stays {
                bar.finish_and_clear();
                self.lines.remove(bar);
            }
            stays
        });

        let name_width = status.members.iter().map(|member| member.name.len()).max().unwrap_or_default();
        for member in &status.members {
            let bar = self
                .members
                .entry(member.name.clone())
                .or_insert_with(|| self.lines.insert_before(&self.work, line("  {wide_msg}")));
            bar.set_message(describe(member, name_width));
        }
    }

    fn show_operation(&self, status: &ClusterStatus) {
        match &status.operation {
            Some(operation) => {
                self.in_progress(format!("{}: {}", operation.kind, operation.reason));
            }
            None => {
                self.work.disable_steady_tick();
                set_template(&self.work, IDLE_TEMPLATE);
                let message = status
                    .get(ConditionType::Progressing)
                    .map_or("", |condition| condition.message.as_str());
                self.work
                    .set_message(Layout::for_stderr().paragraph("", message).trim_end().to_owned());
            }
        }
    }

    /// Shows the operation in progress, with a spinner.
    pub(crate) fn in_progress(&self, description: String) {
        set_template(&self.work, BUSY_TEMPLATE);
        self.work.enable_steady_tick(Duration::from_millis(120));

        // The spinner takes the place of the first space.
        let text = Layout::for_stderr().paragraph("  ", &description);
        self.work.set_message(text.replacen(' ', "", 1).trim_end().to_owned());
    }
}

impl Drop for LiveView {
    fn drop(&mut self) {
        for bar in self.members.values().chain([&self.head, &self.work]) {
            bar.finish_and_clear();
        }
    }
}

fn line(template: &str) -> ProgressBar {
    let bar = ProgressBar::new_spinner();
    set_template(&bar, template);
    bar
}

fn set_template(bar: &ProgressBar, template: &str) {
    // An invalid template only affects the appearance of the line.
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
}

fn describe(member: &MemberStatus, name_width: usize) -> String {
    let mark = if member.ready { "●" } else { "○" };
    let detail = match member.db_size.and_then(|size| u64::try_from(size).ok()) {
        // Hide the address of a member that is not ready, so that users do not connect to it.
        _ if !member.ready => member.message.clone().unwrap_or_else(|| "not serving clients yet".to_owned()),
        Some(size) => format!("{}  {}", member.client_url, HumanBytes(size)),
        None => member.client_url.clone(),
    };
    let text = format!("{mark} {:<name_width$}  {:<9}  {detail}", member.name, member.role);
    if !table::use_colors(&stderr()) {
        return text;
    }

    let colored_mark = if member.ready {
        table::green(mark)
    } else {
        table::red(mark)
    };
    text.replacen(mark, &colored_mark, 1)
}
