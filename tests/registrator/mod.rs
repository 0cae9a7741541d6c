//! Tests of the registrator: compatibility with gliderlabs/registrator ("the original"), the command line,
//! templates, and runtime behavior with Docker and etcd.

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
mod metadata;
mod outages;
mod real;
mod scenarios;
pub mod stage;
mod succession;
mod templates;
mod writer;
