//! Reads and writes all of Quorate's YAML, so that every file follows the same rules as kubectl and the API
//! server.

pub use quorate_util::yaml::{
    Document, Error, Node, Position, Shape, decode, documents, from_str, from_str_with_ignored, outline,
    split, to_string,
};
