//! Supplies pregenerated etcd gRPC code to etcd-client, so that it compiles without `protoc`.
//!
//! This crate implements only the part of tonic-prost-build that the build script of etcd-client calls.
//! `scripts/generate/protocol` generates the code.

use std::{env, fs, io, path::PathBuf};

/// The version of etcd-client that the code was generated for.
const RELEASE: &str = include_str!("../generated/etcd-client");

const CODE: [(&str, &str); 5] = [
    ("authpb.rs", include_str!("../generated/authpb.rs")),
    ("etcdserverpb.rs", include_str!("../generated/etcdserverpb.rs")),
    ("mvccpb.rs", include_str!("../generated/mvccpb.rs")),
    ("v3electionpb.rs", include_str!("../generated/v3electionpb.rs")),
    ("v3lockpb.rs", include_str!("../generated/v3lockpb.rs")),
];

/// The code generation options.
pub struct Builder {
    server: bool,
}

/// Returns a builder with the default options, which include server code.
pub fn configure() -> Builder {
    Builder { server: true }
}

impl Builder {
    /// Sets whether to generate server code. This must be `false`, because only client code is available.
    pub fn build_server(self, server: bool) -> Self {
        Self { server }
    }

    /// Writes the pregenerated code to `OUT_DIR`, from which etcd-client includes it.
    ///
    /// # Errors
    /// Fails if server code is requested, if the code was generated for another version of etcd-client, or
    /// if a file cannot be written.
    pub fn compile_protos(self, _files: &[&str], _folders: &[&str]) -> io::Result<()> {
        let variable = |name| env::var(name).map_err(io::Error::other);
        let (release, wanted) = (RELEASE.trim(), variable("CARGO_PKG_VERSION")?);
        if self.server || release != wanted {
            return Err(io::Error::other(format!(
                "only client code for etcd-client {release} is pregenerated, but {wanted} is being built; \
                 run scripts/generate/protocol"
            )));
        }
        let dir = PathBuf::from(variable("OUT_DIR")?);
        CODE.iter().try_for_each(|(name, text)| fs::write(dir.join(name), text))
    }
}
