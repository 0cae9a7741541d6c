//! Simulations that keep a CPU busy.

mod leader_election;
