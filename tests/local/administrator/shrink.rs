//! Shortens a failing sequence by removing ever smaller parts of it (delta debugging).

/// Returns a sequence that no longer fails without any one of its items. `fails` returns how many items were played
/// until the failure.
pub fn shrink<T: Clone + PartialEq>(
    mut best: Vec<T>,
    mut fails: impl FnMut(&[T]) -> Option<usize>,
) -> Vec<T> {
    let (mut size, mut passed) = ((best.len() / 3).max(1), Vec::new());
    loop {
        // The last item stays, because the sequence passed up to there.
        let (before, mut end) = (best.len(), best.len().saturating_sub(1));
        while end > 0 {
            let start = end.saturating_sub(size);
            let candidate = [&best[..start], &best[end..]].concat();
            if !passed.contains(&candidate) {
                match fails(&candidate) {
                    Some(played) => best = candidate[..played].to_vec(),
                    None => passed.push(candidate),
                }
            }
            end = start.min(best.len().saturating_sub(1));
        }
        if size == 1 && best.len() == before {
            return best;
        }
        size = size.div_ceil(2);
    }
}

#[test]
fn only_the_items_that_cause_a_failure_remain() {
    for causes in [&[19][..], &[0, 19], &[3, 4, 11, 19]] {
        let fails = |items: &[u8]| causes.iter().all(|cause| items.contains(cause)).then_some(items.len());
        assert_eq!(shrink((0..20).collect(), fails), causes);
    }
}
