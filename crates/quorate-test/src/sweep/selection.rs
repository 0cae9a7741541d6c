//! Chooses the cells of a run.

use super::{Cell, Fault, Operation};

/// Returns the fewest cells that contain every operation and every fault of the cells that apply. The result depends
/// only on the arguments.
pub fn covering(seed: u64, applies: impl Fn(Cell) -> bool) -> Vec<Cell> {
    let mut cells = Cell::shuffled(seed);
    cells.retain(|cell| applies(*cell));

    // A minimum edge cover is a maximum matching, plus one edge for each vertex that the matching leaves out.
    let mut chosen: Vec<Cell> = Vec::new();
    for cell in &cells {
        if chosen.iter().all(|other| other.fault != cell.fault) {
            assign(cell.fault, &cells, &mut chosen, &mut Vec::new());
        }
    }

    for cell in cells {
        let adds_operation = chosen.iter().all(|other| other.operation != cell.operation);
        let adds_fault = chosen.iter().all(|other| other.fault != cell.fault);
        if adds_operation || adds_fault {
            chosen.push(cell);
        }
    }

    chosen
}

/// Gives a fault an operation of its own, moving other faults if necessary. Returns whether that is possible.
fn assign(fault: Fault, cells: &[Cell], chosen: &mut Vec<Cell>, tried: &mut Vec<Operation>) -> bool {
    for &cell in cells.iter().filter(|cell| cell.fault == fault) {
        if tried.contains(&cell.operation) {
            continue;
        }
        tried.push(cell.operation);

        if let Some(&holder) = chosen.iter().find(|other| other.operation == cell.operation) {
            let has_moved = assign(holder.fault, cells, chosen, tried);
            if !has_moved {
                continue;
            }
            chosen.retain(|other| *other != holder);
        }

        chosen.push(cell);
        return true;
    }

    false
}
