//! Suppresses repeated log lines for a recurring error.

/// The last reported error. An error is reported again only if its message changes or it recurs after a
/// success.
#[derive(Debug, Default)]
pub struct LastError(Option<String>);

impl LastError {
    /// Records the current error, and returns whether it differs from the previous one.
    pub fn is_new(&mut self, message: &str) -> bool {
        let is_new = self.0.as_deref() != Some(message);
        if is_new {
            self.0 = Some(message.to_owned());
        }
        is_new
    }

    /// Records a success, and returns the previous error if there was one.
    pub fn settle(&mut self) -> Option<String> {
        self.0.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_reported_again_only_after_a_change_or_a_success() {
        let mut last_error = LastError::default();
        assert_eq!(["a", "a", "b", "a"].map(|message| last_error.is_new(message)), [true, false, true, true]);
        assert_eq!((last_error.settle().as_deref(), last_error.settle()), (Some("a"), None));
        assert!(last_error.is_new("a"));
    }
}
