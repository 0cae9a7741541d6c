//! The output formats of the commands.

use clap::ValueEnum;
use serde::Serialize;

use super::{
    exit::{self, CommandError},
    layout::Layout,
};

/// The output format of a command that prints a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// A human-readable table. A terminal gets the columns that fit.
    Table,
    /// A table with all columns.
    Wide,
    /// Machine-readable JSON.
    Json,
}

impl Format {
    /// Returns the layout of tables on standard output.
    pub(crate) fn layout(self) -> Layout {
        match self {
            Self::Table => Layout::for_stdout(),
            Self::Wide | Self::Json => Layout::Full,
        }
    }
}

/// The output format of a command that prints lines of text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum TextFormat {
    /// Human-readable text.
    Text,
    /// Machine-readable JSON.
    Json,
}

/// Prints a value as indented JSON.
pub(crate) fn print_json(value: &impl Serialize) -> Result<(), CommandError> {
    exit::print(&(serde_json::to_string_pretty(value)? + "\n"))
}

/// The output format of `quorate status`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Output {
    /// Human-readable tables. A terminal gets the columns that fit.
    Table,
    /// Tables with all columns and conditions.
    Wide,
    /// The resource status as YAML.
    Yaml,
    /// The resource status as JSON.
    Json,
}

/// The output format of `quorate explain`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ExplainOutput {
    /// Human-readable text.
    Text,
    /// Machine-readable JSON.
    Json,
}

/// The output format of `quorate version`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum VersionOutput {
    /// Human-readable text.
    Text,
    /// Machine-readable JSON.
    Json,
}

/// The output format of `quorate member list`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ListOutput {
    /// One line of comma-separated fields for each member. A narrow terminal gets the columns that fit.
    Simple,
    /// A table with borders and all columns.
    #[value(alias = "wide")]
    Table,
    /// Machine-readable JSON.
    Json,
}
