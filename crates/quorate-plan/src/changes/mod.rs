//! Logic that several rules share to start, update or take down a member.

pub(crate) mod admission;
pub(crate) mod departure;
pub(crate) mod first_certificates;
pub(crate) mod in_place;
pub(crate) mod initial_members;
pub(crate) mod learners;
pub(crate) mod majority;
pub(crate) mod moves;
pub(crate) mod obstacles;
pub(crate) mod outgoing;
pub(crate) mod precheck;
pub(crate) mod recreate;
pub(crate) mod reservation;
pub(crate) mod roll;
pub(crate) mod stall;
pub(crate) mod start;
pub(crate) mod surplus;
pub(crate) mod template;
pub(crate) mod upgrade;
