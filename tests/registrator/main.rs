//! Tests of the registrator: compatibility with gliderlabs/registrator ("the original"), the command line,
//! templates, and runtime behavior with Docker and etcd.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failure by panicking"
)]
#![allow(unreachable_pub, reason = "a binary exports nothing")]

mod address;
mod cases;
mod command_line;
mod consumers;
mod endpoints;
mod exits;
mod faults;
mod hostile;
mod hosts;
mod inspection;
mod lifecycle;
mod loopback;
mod metadata;
mod outages;
mod ownership;
mod real;
mod reasons;
mod scenarios;
mod serving;
mod succession;
mod templates;
mod writer;
