//! The guides in `docs/clients`.

use quorate_api::manifest;
use quorate_test::{guide::Guide, pages};

/// Also covers the guides whose clients no test runs.
#[test]
fn the_users_of_every_guide_are_valid() {
    let cluster =
        "apiVersion: quorate.dev/v1alpha1\nkind: EtcdCluster\nmetadata: {name: demo}\nspec: {size: 3}\n";
    let users: String = pages::all_under("docs/clients")
        .into_iter()
        .map(|page| Guide(page).users())
        .collect();
    assert!(users.matches("kind: EtcdUser").count() >= 8, "{users}");
    manifest::read(&format!("{cluster}{users}")).unwrap();
}
