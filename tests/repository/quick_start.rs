//! The README's quick start is safe to paste. Docker, kind, Helm and kubectl are stubs that log their calls. The
//! module `first_hour` runs the same block on a real Kubernetes.

use quorate_test::{tag, tree};

use crate::checkout::Checkout;

const PASTE: &str = "
    scripts/check/quick-start
";

/// Logs the call, and fails if it is `$FAILS` or would use the reader's own kubeconfig.
const STUB: &str = r#"
    call="${0##*/} $1"
    echo "$call" >>~/calls
    [ "$KUBECONFIG" = ~/.kube/quorate ] || echo "wrong kubeconfig" >>~/calls
    [ "$call" != "$FAILS" ] || exit 1
    case $call in
      'kind export') [ -e ~/cluster ] ;;
      'kind create') mkdir ~/cluster ;;
    esac"#;

const FIRST_PASTE: [&str; 9] = [
    "docker build",
    "kind export",
    "kind create",
    "kind load",
    "docker images",
    "helm upgrade",
    "kubectl get",
    "kubectl apply",
    "kubectl wait",
];

fn laptop() -> Checkout {
    let checkout = Checkout::new(&["README.md", "scripts/check/quick-start"]);
    for program in ["docker", "kind", "helm", "kubectl"] {
        checkout.stub(program, STUB);
    }
    checkout
}

/// Pastes the block while the call `fails` fails. Returns whether the block succeeded, and its calls.
fn paste(laptop: &Checkout, fails: &str) -> (bool, Vec<String>) {
    let result = laptop.sh(&format!("cd a; : >~/calls; export KUBECONFIG=production FAILS='{fails}'{PASTE}"));
    let calls = laptop.sh("cat ~/calls").unwrap();
    (result.is_ok(), calls.lines().map(String::from).collect())
}

#[test]
fn a_second_paste_reuses_the_cluster() {
    let laptop = laptop();
    let mut expected = FIRST_PASTE.map(String::from).to_vec();
    assert_eq!(paste(&laptop, ""), (true, expected.clone()));

    expected.retain(|call| call != "kind create");
    assert_eq!(paste(&laptop, ""), (true, expected));
}

#[test]
fn nothing_runs_after_an_error() {
    for fails in ["docker build", "kind create", "kind load", "helm upgrade", "kubectl apply", "kubectl wait"]
    {
        let (has_succeeded, calls) = paste(&laptop(), fails);
        assert!(!has_succeeded, "{fails}");
        assert_eq!(calls.last().unwrap(), fails);
    }
}

#[tag(programs)]
#[test]
fn a_clone_on_windows_has_unix_line_endings() {
    let checkout = Checkout::new(&[".gitattributes", "scripts/build/binaries"]);
    let script = checkout.sh("git -C a init --quiet
        git -C a add .
        git -C a -c core.autocrlf=true checkout-index --all --prefix=../windows/
        cat windows/scripts/build/binaries");
    assert!(script.unwrap() == tree::read("scripts/build/binaries"), "the line endings were converted");
}
