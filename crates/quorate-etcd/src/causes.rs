//! hyper, tonic and kube say what went wrong only in the sources of their errors.

use std::error::Error;

/// An error with all that caused it, each said once.
pub fn chain(error: &(dyn Error + '_)) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(source) = next {
        let words = source.to_string();
        if !text.contains(&words) {
            text = format!("{text}: {words}");
        }
        next = source.source();
    }
    text
}
