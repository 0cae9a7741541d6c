//! Methods that exist only because the library has released their signatures.

mod restore;
