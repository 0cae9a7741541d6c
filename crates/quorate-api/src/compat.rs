//! The released names of methods that have been renamed.

use quorate_plan::Side;
use quorate_plan::certificates::Source;

use crate::{ExternalCertificates, Tls};

impl Tls {
    #[doc(hidden)]
    pub fn asked(spec: Option<&Self>, side: Side) -> Option<Source> {
        Self::requested_source(spec, side)
    }

    #[doc(hidden)]
    pub fn given(spec: Option<&Self>, side: Side) -> Option<ExternalCertificates> {
        Self::external_source(spec, side)
    }
}
