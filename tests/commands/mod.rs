//! The command line, as used interactively and from scripts.

mod etcdctl;
mod kubernetes;
mod live;
mod offline;
mod proxy;
mod requests;
mod running;

use crate::bad_input::{assert_contains_all, assert_exit_code};
