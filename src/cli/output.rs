//! The output formats of the commands.

use clap::ValueEnum;

/// The output format of `quorate status`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable tables.
    Table,
    /// Tables with additional columns.
    Wide,
    /// The resource status as YAML.
    Yaml,
    /// The resource status as JSON.
    Json,
}

/// The output format of `quorate explain`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ExplainOutput {
    /// Human-readable text.
    Text,
    /// Machine-readable JSON.
    Json,
}

/// The output format of `quorate version`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum VersionOutput {
    /// Human-readable text.
    Text,
    /// Machine-readable JSON.
    Json,
}

/// The output format of `quorate member list`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum ListOutput {
    /// One line of comma-separated fields for each member.
    Simple,
    /// A table with borders.
    Table,
    /// Machine-readable JSON.
    Json,
}
