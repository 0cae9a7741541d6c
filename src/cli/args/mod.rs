//! Parts of the command line: the selection of a cluster, the examples in the help, and advice on mistakes.

pub(crate) mod examples;
pub(crate) mod mistakes;
pub(crate) mod target;
