//! Changes, failures and migrations on hosts.

mod adoption;
mod binaries;
mod changes;
mod data;
mod disks;
mod engine;
mod exit_codes;
mod from_v2;
mod keys;
mod manifests;
mod network;
mod out_of_memory;
mod own_ca;
mod password_rotation;
mod passwords;
mod power;
mod procedures;
mod reboots;
mod recorder;
mod report;
mod services;
mod setup;
mod systems;
mod unmanaged;
mod unread_store;
mod workstation;
