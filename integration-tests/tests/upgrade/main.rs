//! What versions promise each other: stored data opens, programs and clients work together, interfaces stay.

mod archive;
mod command_line;
mod configuration;
mod erasure_coding;
mod golden;
mod inventory;
mod level_2;
mod load;
mod manifest;
mod object_gateway;
mod rolling;
mod rows;
mod snapshots;
mod web_routes;
