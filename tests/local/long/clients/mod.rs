//! The long suite `clients`.

mod api_server;
mod apisix;
mod patroni;
