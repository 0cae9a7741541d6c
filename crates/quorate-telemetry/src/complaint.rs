//! What goes wrong again and again is said once.

/// What was complained about last. It is worth saying again only when it changes, or after it went well in between.
#[derive(Debug, Default)]
pub struct Complaint(Option<String>);

impl Complaint {
    /// Takes in what is wrong now. Whether that is news.
    pub fn is_new(&mut self, words: &str) -> bool {
        let is_new = self.0.as_deref() != Some(words);
        if is_new {
            self.0 = Some(words.to_owned());
        }
        is_new
    }

    /// Takes in that all is well, and answers what was wrong before that.
    pub fn settle(&mut self) -> Option<String> {
        self.0.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_complaint_is_news_until_it_is_settled() {
        let mut complaint = Complaint::default();
        assert_eq!(["a", "a", "b", "a"].map(|words| complaint.is_new(words)), [true, false, true, true]);
        assert_eq!((complaint.settle().as_deref(), complaint.settle()), (Some("a"), None));
        assert!(complaint.is_new("a"));
    }
}
