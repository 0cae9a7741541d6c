//! Programs that use only the released library.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "tests report failure by panicking"
)]

mod methods;
mod reconciler;

/// A program that uses the whole released library. The test is that it compiles.
///
/// `scripts/generate/interface` generates the program from the documentation of the latest release.
#[allow(warnings, clippy::all, reason = "generated code that never runs")]
mod released {
    /// A value of any type.
    const fn any<T>() -> T {
        loop {}
    }

    include!("released.rs");
}
