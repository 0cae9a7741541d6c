//! What is installed on the hosts, and what their other users may do.

mod binaries;
mod services;
mod setup;
mod systems;
