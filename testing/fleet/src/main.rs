//! Runs scenarios on a simulated site, and prints their measurements.

use std::io::Write as _;

use anyhow::Result;
use clap::{Parser, ValueEnum as _};
use fleet::{Fleet, FleetOptions, Measurements, Scenario};

/// Runs scenarios with simulated datanodes against real namenodes
#[derive(Parser)]
struct FleetArguments {
    #[command(flatten)]
    options: FleetOptions,
    /// The scenarios to run, in order; by default all
    #[arg(long, value_delimiter = ',')]
    scenarios: Vec<Scenario>,
}

#[tokio::main]
async fn main() -> Result<()> {
    let FleetArguments { options, scenarios } = FleetArguments::parse();
    let mut fleet = Fleet::start(options).await?;
    let run = async {
        print("Fill", &fleet.fill().await?)?;
        for scenario in if scenarios.is_empty() { Scenario::value_variants() } else { &scenarios } {
            print(&format!("{scenario:?}"), &fleet.run(*scenario).await?)?;
        }
        Ok(())
    };
    // Returning drops the fleet, which stops the namenodes and removes their state.
    tokio::select! {
        result = run => result,
        _ = tokio::signal::ctrl_c() => anyhow::bail!("interrupted"),
    }
}

fn print(scenario: &str, measurements: &Measurements) -> std::io::Result<()> {
    measurements
        .iter()
        .try_for_each(|(name, value)| writeln!(std::io::stdout(), "{scenario:<12} {value:>12.1}  {name}"))
}
