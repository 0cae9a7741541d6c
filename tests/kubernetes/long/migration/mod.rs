//! Migration and adoption of clusters that Quorate did not create.

mod adoption;
mod join;
