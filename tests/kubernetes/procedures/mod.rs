//! Causes the failures that the troubleshooting pages and runbooks describe, and runs the commands on those pages.

mod alerts;
mod database;
mod disasters;
mod guides;
mod site;
