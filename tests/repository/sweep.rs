//! The choice of cells for the sweeps on hosts and on Kubernetes.

use std::collections::BTreeSet;

use quorate_test::sweep::{Cell, Fault, Operation, covering};

/// Returns the names of the operations and the faults.
fn parts(cells: &[Cell]) -> BTreeSet<String> {
    cells
        .iter()
        .flat_map(|cell| [format!("{:?}", cell.operation), format!("{:?}", cell.fault)])
        .collect()
}

#[track_caller]
fn assert_covers(size: usize, applies: fn(Cell) -> bool) {
    let mut all = Cell::shuffled(0);
    all.retain(|cell| applies(*cell));
    let expected = parts(&all);
    for seed in 0..200 {
        let cells = covering(seed, applies);
        assert!(cells.iter().all(|cell| applies(*cell)), "seed {seed}: {cells:?}");
        assert_eq!((cells.len(), &parts(&cells)), (size, &expected), "seed {seed}: {cells:?}");
    }
}

#[test]
fn every_seed_covers_all_operations_and_faults_with_the_fewest_cells() {
    assert_covers(10, |_| true);
    assert_covers(10, |cell| !matches!(cell.fault, Fault::AdmissionRefusal | Fault::OtherUser));
    // No other fault may take the only operation of this fault.
    assert_covers(10, |cell| cell.fault != Fault::IoError || cell.operation == Operation::Move);
    // Two faults need the same operation.
    assert_covers(11, |cell| {
        !matches!(cell.fault, Fault::IoError | Fault::FullDisk) || cell.operation == Operation::Move
    });
}

#[test]
fn a_seed_repeats_its_cells_and_other_seeds_reach_every_cell() {
    assert_eq!(covering(1, |_| true), covering(1, |_| true));
    let reached: BTreeSet<_> = (0..300)
        .flat_map(|seed| covering(seed, |_| true))
        .map(|cell| cell.to_string())
        .collect();
    assert_eq!(reached.len(), Cell::shuffled(0).len());
}
