//! Password logins, and the rotation of the admin password.

mod logins;
mod rotation;
