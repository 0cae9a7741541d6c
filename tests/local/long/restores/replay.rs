//! Further cases of [`crate::backup::replay`].

use crate::backup::replay::no_lease_expires_in_a_suspended_replay;

quorate_test::test_versions!(no_lease_expires_in_a_suspended_replay: #[tag(gate)] V3_6);
