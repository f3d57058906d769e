//! `sim --seeds A..B`: runs seeds, and prints a line for each that fails.

use std::io::Write as _;
use std::ops::Range;
use std::process::ExitCode;
use std::time::Instant;

use anyhow::Context as _;
use clap::Parser;

/// Runs a metadata cluster in one thread under faults drawn from a seed, and checks what must hold.
#[derive(Debug, Parser)]
struct SimArguments {
    /// The seeds to run, from..to, without the last.
    #[arg(long, value_parser = parse_seed_range, default_value = "0..100")]
    seeds: Range<u64>,
    /// Print what happens. For one seed.
    #[arg(long)]
    trace: bool,
}

fn parse_seed_range(text: &str) -> Result<Range<u64>, String> {
    let parse = |part: &str| part.parse::<u64>().map_err(|error| format!("{part:?} is not a seed: {error}"));
    match text.split_once("..") {
        Some((from, to)) => Ok(parse(from)?..parse(to)?),
        None => parse(text).map(|seed| seed..seed + 1),
    }
}

fn main() -> anyhow::Result<ExitCode> {
    let arguments = SimArguments::parse();
    let mut out = std::io::stdout();
    let started = Instant::now();
    sim::capture_panics();
    let mut failures = 0;
    let mut runs = 0;
    let mut totals = sim::RunStatistics::default();
    for seed in arguments.seeds {
        runs += 1;
        match sim::run(seed, arguments.trace) {
            Ok(stats) => {
                if arguments.trace {
                    writeln!(out, "{stats:?}").context("cannot write to stdout")?;
                }
                totals.add(&stats);
            }
            Err(violation) => {
                failures += 1;
                writeln!(out, "seed {seed} fails: {}", violation.message.replace('\n', " "))
                    .context("cannot write to stdout")?;
                writeln!(out, "  again: cargo run -p sim -- --seeds {seed} --trace")
                    .context("cannot write to stdout")?;
            }
        }
    }
    writeln!(out, "{runs} seeds in {:.1} s, {failures} failed: {totals}", started.elapsed().as_secs_f64())
        .context("cannot write to stdout")?;
    Ok(if failures == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
