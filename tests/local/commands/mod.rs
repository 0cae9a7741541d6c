//! The command line, as used interactively and from scripts.

mod demo;
mod etcdctl;
mod exit_codes;
mod kubernetes;
mod live;
mod manifest_copy;
mod namespace_admin;
mod offline;
mod proxy;
mod requests;
mod running;
mod tables;
mod tmux;
