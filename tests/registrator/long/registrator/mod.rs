//! Restarts and outages of the registrator, Docker and etcd.

mod endpoints;
mod outages;
mod succession;
