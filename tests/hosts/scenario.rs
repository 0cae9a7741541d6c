//! The scenario on five hosts, two of which are spares most of the time.

use quorate_test::{
    hosts::Hosts,
    scenario::{Setup, hosts::HOSTS, run},
};

#[test]
fn plain_text_with_passwords() {
    run(&mut Hosts::prepare(HOSTS), Setup { tls: false, auth: true });
}
