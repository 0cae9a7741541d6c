//! Logic that several rules share to start, update or take down a member.

pub mod admission;
pub mod departure;
pub mod first_certificates;
pub mod in_place;
pub mod initial_members;
pub mod learners;
pub mod moves;
pub mod obstacles;
pub mod outgoing;
pub mod recreate;
pub mod reservation;
pub mod roll;
pub mod stall;
pub mod start;
pub mod surplus;
pub mod template;
pub mod upgrade;
