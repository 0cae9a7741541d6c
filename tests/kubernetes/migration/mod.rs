//! Migration and adoption of clusters that Quorate did not create.

pub mod adoption;
mod join;
