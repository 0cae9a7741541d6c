//! Further cases of [`crate::users`].

use crate::users::without_tls_users_have_passwords_and_the_cluster_is_still_managed;

quorate_test::test_versions!(
    without_tls_users_have_passwords_and_the_cluster_is_still_managed:
    #[tag(gate)] V3_6
);
