//! `ashlar admin acknowledge`: clears the recorded incidents.

use client::{Config, Incident, IncidentKind};

use super::admin;
use crate::base::exit::CliError;
use crate::base::output::{CommandOutput, count, local_minutes};

pub(crate) async fn run(config: Config) -> Result<(), CliError> {
    let admin = admin(&config);
    let incidents = admin.incidents().await?;
    let mut out = CommandOutput::stdout();
    let Some(until) = incidents.iter().map(|incident| incident.last).max() else {
        out.line("there are no incidents")?;
        return out.flush();
    };
    let volumes = admin.volumes().await?;
    admin.acknowledge(until).await?;
    for Incident { kind, subject, detail, count: events, first, last, .. } in &incidents {
        let description = match kind {
            IncidentKind::LostReplicas => {
                let volume =
                    volumes.iter().find(|volume| volume.storage.is_some_and(|storage| storage.to_string() == *subject));
                let volume = volume.map_or_else(
                    || subject.clone(),
                    |volume| format!("{} of datanode {}", volume.path.display(), volume.node.get()),
                );
                format!("{} on volume {volume}", count(*events, "damaged replica", "damaged replicas"))
            }
            IncidentKind::Restore => format!("restore from a backup of {}", local_minutes(*first)),
            IncidentKind::LostNotifications => {
                format!("{} from {subject}", count(*events, "unsent change", "unsent changes"))
            }
            _ => format!("{} of {subject}: {detail}", count(*events, "lost write", "lost writes")),
        };
        out.line(format!("acknowledged: {}  {description}", local_minutes(*last)))?;
    }
    out.flush()
}
