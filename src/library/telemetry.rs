//! The logs, Prometheus metrics and health endpoints of Quorate's binaries.

pub use quorate_telemetry::Register;

/// Suppresses repeated log lines for a recurring error.
pub mod complaint {
    pub use quorate_telemetry::last_error::LastError as Complaint;
}

/// The liveness and readiness of the operator or `quorate up`, as reported by `/healthz` and `/readyz`.
pub mod health {
    pub use quorate_telemetry::health::{Health, PassGuard, Stage, TaskGuard};
}

/// The HTTP server for `/metrics`, `/healthz` and `/readyz`.
pub mod http {
    pub use quorate_telemetry::http::{Monitored as Program, serve, wildcard_addresses as everywhere};
}

/// Logging to stderr, as text or JSON.
pub mod logs {
    pub use quorate_telemetry::logs::{Line, LogFormat, LogWriter as Above, init};
}

/// The Prometheus metrics of the reconciler.
pub mod metrics {
    pub use quorate_telemetry::metrics::Metrics;
}

/// The metrics that only the Kubernetes operator exports.
pub mod operator {
    pub use quorate_telemetry::operator::{OperatorMetrics, Waiting};
}
