//! Compatibility between versions: of stored data, of mixed clusters and clients, and of public interfaces.

mod archive;
mod backup;
mod command_line;
mod configuration;
mod csi;
mod erasure_coding;
mod golden;
mod hdfs;
mod hdfs_client;
mod inventory;
mod level_2;
mod level_3;
mod level_4;
mod load;
mod manifest;
mod nbd;
mod object_gateway;
mod peers;
mod rolling;
mod rows;
mod server;
mod snapshots;
mod web_routes;
