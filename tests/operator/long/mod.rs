//! Each module holds this binary's tests of the long suite with the same name. See `tests/suites.txt`.

mod simulation;
mod stores;
