//! The registrator: keeps the published ports of one host's containers registered in etcd.

/// Turns the command line and the environment into `Settings`.
pub mod cli {
    pub use quorate_registrator::{
        cli::{Access, DockerAccess, Refusal, Settings},
        compat::{Asked, parse},
    };

    /// Parses flags like Go's `flag` package, so that existing gliderlabs/registrator command lines work.
    pub mod flags {
        pub use quorate_registrator::cli::flags::{
            Flag, FlagError, Kind, ParsedArgs as Given, describe, parse,
        };
    }

    /// Parses the registry URI, `etcd://[user:password@]host:port[,host:port…]/prefix`.
    pub mod uri {
        pub use quorate_registrator::cli::uri::{Registry, UriError, parse, without_password};
    }
}

/// The parts of `docker inspect` that determine a container's service names, ports and addresses.
pub mod container {
    pub use quorate_registrator::container::{
        Binding, Container, Health, Network, Owner, Port, State, short,
    };
}

/// Computes the transactions that bring etcd to the desired state.
pub mod diff {
    pub use quorate_registrator::diff::{
        DesiredKey as Wanted, Difference, Entries, MAX_OPERATIONS as MOST_OPERATIONS, Mirror,
        ObservedKey as Seen, OnConflict, Operation, Owner, applied, difference, has_value as holds,
    };
}

/// The client of the container engine: Docker, or Podman through its Docker-compatible API.
pub mod docker {
    pub use quorate_registrator::{
        compat::Heard,
        docker::{Engine, EngineError, Events, Listed},
    };
}

/// Writes this host's keys to etcd, all attached to one lease.
pub mod etcd {
    pub use quorate_registrator::etcd::{CallError as Trouble, Kind};

    /// Keeps etcd in sync with the latest desired keys, writing only the differences.
    pub mod writer {
        pub use quorate_registrator::etcd::writer::{DesiredKeysReceiver as Wishes, Writer};
    }
}

/// Determines this host's name and the addresses at which clients reach it.
pub mod host {
    pub use quorate_registrator::host::HostError;
}

/// The reasons why ports and containers are not registered.
pub mod ignored {
    pub use quorate_registrator::ignored::Ignored;
}

/// Tracks the host's containers and derives the desired keys from them.
pub mod known {
    pub use quorate_registrator::tracked_containers::{
        ContainerUpdate as News, DesiredKeys as Wish, Frame, TrackedContainers as Known,
    };
}

/// Converts services into the keys and values that consumers read from etcd.
pub mod layout {
    pub use quorate_registrator::layout::{BadKey, Entry, Format, Output, Prefix, UnknownFormat, address_in};

    /// Builds keys that are normalized like those of gliderlabs/registrator and never leave their prefix.
    pub mod key {
        pub use quorate_registrator::layout::key::{BadKey, Prefix, digest};
    }
}

/// The registrator's Prometheus metrics, and its liveness and readiness checks.
pub mod metrics {
    pub use quorate_registrator::metrics::Metrics;
}

/// The inputs besides the containers that determine the services: options and the host's identity.
pub mod rules {
    pub use quorate_registrator::rules::{Host, Rules};
}

/// The registrator's lifecycle: connects to Docker and etcd, runs the tasks, and shuts them down.
pub mod run {
    pub use quorate_registrator::{compat::run, run::RunError};
}

/// Converts a container into services: which ports are registered, and under which name and ID. Does no I/O.
pub mod service {
    pub use quorate_registrator::{
        compat::services,
        service::{Service, Services},
    };
}

/// Splits tag lists exactly as gliderlabs/registrator does (`bridge/util.go`).
pub mod tags {
    pub use quorate_registrator::tags::split;
}

/// The templates of `-tags`: a subset of Go's `text/template`, with the functions of gliderlabs/registrator.
pub mod template {
    pub use quorate_registrator::template::{HttpResponses as Answers, Template, TemplateError};
}
