//! Kills of the operator and of members at every step.

mod backup;
mod chaos;
mod every_step;
mod first_start;
mod keys;
