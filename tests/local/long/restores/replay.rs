//! Further cases of [`crate::backup::replay`].

use crate::backup::replay::no_lease_expires_in_a_suspended_replay;

quorate_test::test_each_version!(no_lease_expires_in_a_suspended_replay: v3_6 V3_6);
