//! `ashlar admin class`: defines and lists storage classes.

use client::health::{Facts, leader_first};
use client::{Admin, ClassStage, ClassUsage, Config, StageUsage, StorageClass};
use serde::Serialize;

use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, SizeFormat, Table, print_lines, thousands};

#[derive(Debug, clap::Args)]
pub(crate) struct ClassArgs {
    #[command(subcommand)]
    command: ClassCommand,
}

#[derive(Debug, clap::Subcommand)]
enum ClassCommand {
    /// List the classes, with the bytes in each stage
    Ls {
        /// Show sizes in bytes instead of KiB, MiB, GiB
        #[arg(long)]
        bytes: bool,
        /// Print a JSON array with one class per line
        #[arg(long)]
        json: bool,
    },
    /// Define a class, or redefine one; existing blocks follow in the background
    #[command(after_help = "Example: ashlar admin class set WARM ssd 1d=hdd:6+3 90d=archive:10+4")]
    Set {
        /// Up to 32 letters, digits and underscores
        name: String,
        /// One to three stages `[AGE=]MEDIUM[:CODE]`, by increasing age. MEDIUM is ssd, hdd, archive or any. CODE is auto, or K+M
        /// for K data and M parity columns; without it, blocks keep their replicas
        #[arg(required = true, value_name = "STAGE")]
        stages: Vec<ClassStage>,
        /// Allow wider stripes that do not survive the loss of a rack
        #[arg(long)]
        ignore_racks: bool,
    },
}

/// A class as `--json` prints it. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct ClassView {
    name: String,
    default: bool,
    ignore_racks: bool,
    stages: Vec<StageView>,
}

#[derive(Debug, Serialize)]
struct StageView {
    /// The stage in the syntax of `class set`.
    stage: String,
    age_ms: u64,
    medium: Option<&'static str>,
    code: Option<String>,
    #[serde(flatten)]
    usage: StageUsage,
}

impl ClassView {
    /// Shows the blocks that are younger than all stages as a first stage `any`, which is equivalent.
    fn new(usage: ClassUsage) -> Self {
        let ClassUsage { class, is_default, young, stages, .. } = usage;
        let starts_late = class.stages.first().is_some_and(|first| !first.age.is_zero());
        let young = starts_late.then_some((ClassStage::default(), young));
        let stages = young.into_iter().chain(class.stages.into_iter().zip(stages)).map(|(stage, usage)| StageView {
            stage: stage.to_string(),
            age_ms: u64::try_from(stage.age.as_millis()).unwrap_or(u64::MAX),
            medium: stage.medium.map(client::Medium::name),
            code: stage.code.map(|code| code.to_string()),
            usage,
        });
        Self { name: class.name, default: is_default, ignore_racks: class.ignores_racks, stages: stages.collect() }
    }
}

pub(crate) async fn run(config: Config, args: ClassArgs) -> Result<(), CliError> {
    match args.command {
        ClassCommand::Ls { bytes, json } => {
            let usage = connect(&config).await.class_usage().await?;
            let classes: Vec<_> = usage.into_iter().map(ClassView::new).collect();
            print_lines(&classes, json, |_| table(&classes, SizeFormat::exact(bytes)))
        }
        ClassCommand::Set { name, stages, ignore_racks } => {
            let class = StorageClass { name: name.to_ascii_uppercase(), stages, ignores_racks: ignore_racks };
            class.validate().map_err(|error| CliError::Usage(error.to_string()))?;
            connect(&config).await.define_class(&class).await?;
            let stages: Vec<_> = class.stages.iter().map(ToString::to_string).collect();
            let racks = if ignore_racks { ", ignoring racks" } else { "" };
            let mut out = CommandOutput::stdout();
            out.line(format!("class {} is {}{racks}", class.name, stages.join(" ")))?;
            out.flush()
        }
    }
}

async fn connect(config: &Config) -> Admin {
    super::admin(&leader_first(config, Facts::ask_namenodes(config).await.leader_address()))
}

fn table(classes: &[ClassView], sizes: SizeFormat) -> Table {
    use Align::{Left, Right};
    let mut table = Table::new(&[Left, Left, Right, Right, Right, Right, Left]);
    table.row(["CLASS", "STAGE", "BLOCKS", "BYTES", "CODED", "WAITING", "NOTES"]);
    for class in classes {
        for StageView { stage, usage, code, .. } in &class.stages {
            let notes = [
                class.default.then(|| "default".to_owned()),
                (class.ignore_racks && code.is_some()).then(|| "ignores racks".to_owned()),
                (usage.misplaced_bytes > 0).then(|| format!("{} on another medium", sizes.show(usage.misplaced_bytes))),
            ];
            let notes = notes.into_iter().flatten().collect::<Vec<_>>().join(", ");
            let [bytes, coded, waiting] =
                [usage.bytes, usage.coded_bytes, usage.waiting_bytes].map(|bytes| sizes.show(bytes));
            table.row([class.name.clone(), stage.clone(), thousands(usage.blocks), bytes, coded, waiting, notes]);
        }
    }
    table
}
