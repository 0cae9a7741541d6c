//! Hosts, disks, files and networks that fail.

mod clones;
mod disks;
mod files;
mod initial_check;
mod leading_agent;
mod out_of_memory;
mod peers;
mod power;
mod reboots;
