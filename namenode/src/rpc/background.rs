//! Starts the loops that run on every member, whether it leads or not. The tasks of the leader alone are in `leader`.

use std::sync::Arc;

use super::{ServiceContext, named_keys, ranking, sign_on};
use crate::datanodes::racks;
use crate::state::scrub;

/// Spawns the loops. They end when the namenode stops.
pub(crate) fn start(service: &Arc<ServiceContext>) {
    let tasks = &service.lifetime.tasks;
    let stop = &service.lifetime.stop;
    let rack_interval = service.member.config.settings.datanodes.rack_interval;
    tasks.spawn(racks::refresh(Arc::clone(&service.datanodes.racks), rack_interval, stop.clone()));
    tasks.spawn(sign_on::run(service.clone()));
    tasks.spawn(named_keys::run(service.clone()));
    tasks.spawn(stop.clone().run_until_cancelled_owned(scrub::run(service.state.store.clone(), tasks.clone())));
    tasks.spawn(stop.clone().run_until_cancelled_owned(ranking::run(service.clone())));
}
