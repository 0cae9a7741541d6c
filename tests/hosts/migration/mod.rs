//! Migration and adoption of manually started members.

mod adoption;
mod failed_adoption;
mod from_v2;
mod unmanaged;
