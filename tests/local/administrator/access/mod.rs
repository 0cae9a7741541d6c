//! Each credential reaches exactly what a model allows. `quorate_test::scenario::access` has the model and the checks.
//!
//! When a seed fails, add the part of its sequence that matters as a test.

mod site;

use quorate_test::{
    scenario::access::{
        Model, Site,
        actions::{Access, Action, Edit, PasswordSource, Spec, Tls, USERS},
        play,
        sequences::{DRILL, ENABLE_AUTHENTICATION, REPLACE_PASSWORDS, REVOKE_AND_RESTORE, START_EMPTY},
    },
    tag,
};

use self::site::Directory;
use super::rng::Rng;

/// The length of a random sequence.
const LENGTH: usize = 16;

const TLS_MODES: [Tls; 3] = [Tls::Mutual, Tls::ServerOnly, Tls::Off];

#[tag(gate, go_tools, slow)]
#[test]
fn authentication_ends_watches_and_only_a_successor_inherits_credentials() {
    let actions = [ENABLE_AUTHENTICATION, DRILL, &[Action::RecreateFromBackup]].concat();
    play(Directory::prepare(), Spec::new(Tls::Mutual, false), &actions);
}

#[tag(gate, go_tools, slow)]
#[test]
fn a_replaced_password_never_works_again() {
    play(Directory::prepare(), Spec::new(Tls::Off, true), &[REPLACE_PASSWORDS, START_EMPTY].concat());
}

#[tag(soak, go_tools)]
#[test]
fn revoked_access_ends_and_no_restore_brings_it_back() {
    play(Directory::prepare(), Spec::new(Tls::Mutual, true), REVOKE_AND_RESTORE);
}

#[tag(soak, go_tools, seeded)]
#[test]
fn a_new_seed() {
    let seed = quorate_test::seed();
    println!("seed {seed}");

    let mut rng = Rng::new(seed);
    let spec = Spec::new(choose(&mut rng, &TLS_MODES), true);
    let mut model = Model::new(spec.clone(), Directory::DELETION_KEEPS_CAS);

    let mut actions = Vec::new();
    while actions.len() < LENGTH {
        let action = draw_action(&mut rng);
        if model.can_play(action) {
            model.play(action);
            actions.push(action);
        }
    }

    play(Directory::prepare(), spec, &actions);
}

fn draw_action(rng: &mut Rng) -> Action {
    match rng.below(16) {
        0..7 => Action::Set(draw_edit(rng)),
        7 => Action::ChangeAdminPassword,
        8 => Action::RotateCas,
        9 | 10 => Action::BackUp,
        11 | 12 => Action::Restore,
        13 => Action::Drill,
        14 => Action::RecreateEmpty,
        _ => Action::RecreateFromBackup,
    }
}

fn draw_edit(rng: &mut Rng) -> Edit {
    let user = choose(rng, &USERS);
    let access = choose(rng, &[Access::BothPrefixes, Access::Billing, Access::ReadOnlyBilling]);
    let own = PasswordSource::Own(choose(rng, &["first-password", "second-password"]));
    let password = choose(rng, &[PasswordSource::Unset, PasswordSource::Generated, own]);

    match rng.below(10) {
        0 | 1 => Edit::Tls(choose(rng, &TLS_MODES)),
        // Without authentication, most other edits have no effect.
        2 => Edit::Auth(false),
        3 | 4 => Edit::Auth(true),
        5 => Edit::BackUpCredentials(rng.below(4) > 0),
        6 => Edit::RemoveUser(user),
        _ => Edit::User(user, access, password),
    }
}

fn choose<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len())]
}
