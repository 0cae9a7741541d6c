//! Real clients, through changes of the cluster.

mod api_server;
mod apisix;
mod patroni;
