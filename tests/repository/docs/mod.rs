//! Tests of the manual: tutorials run, commands parse, links resolve, manifests are valid, the reference matches the
//! source, and alerts and the dashboard use metrics that exist.
//!
//! The manual has three kinds of command blocks:
//!
//! * ```` ```sh run ```` is run by a test. A ```` ```text output ```` block after it lists lines that must be printed,
//!   with `…` for text that varies.
//! * ```` ```console ```` is a transcript of a real run, with `$ ` before each command. In a guide, a test runs
//!   its commands, unless it has a `not run` comment.
//! * ```` ```sh ```` is not run, and needs the comment `<!-- not run: REASON -->` above it.
//!
//! A tutorial runs from top to bottom. The troubleshooting pages and runbooks run section by section in a
//! [`quorate_test::terminal::Terminal`], after a test has caused the failure. The guides run in the order of a
//! user's first month, and a test fills in only the values that `docs/README.md` names. `convention.rs` lists those tests.

mod chinese;
mod clients;
mod commands;
mod convention;
mod dashboard;
mod expressions;
mod hashes;
mod links;
mod manifests;
mod monitoring;
mod reference;
mod series;
