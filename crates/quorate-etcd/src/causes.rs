//! Formats error chains. hyper, tonic and kube report the root cause only in the sources of their errors.

use std::error::Error;

/// Joins the messages of an error and its sources with colons, and omits repeated messages.
pub fn chain(error: &(dyn Error + '_)) -> String {
    let mut text = error.to_string();
    let mut next = error.source();
    while let Some(source) = next {
        let message = source.to_string();
        if !text.contains(&message) {
            text = format!("{text}: {message}");
        }
        next = source.source();
    }
    text
}
