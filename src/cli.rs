//! The command line: a contract that scripts rely on. Parses, calls, maps errors to exit codes.

mod backup;
mod bench;
mod best;
mod check;
mod clean;
mod cluster;
mod completions;
mod conclusion;
mod delete;
mod dev;
mod devices;
mod enqueue;
mod events;
mod export;
mod extend;
mod fetch;
mod hashes;
mod help;
mod label;
mod list;
mod login;
mod logs;
mod man;
mod members;
mod models;
mod node;
mod nodes;
mod predict;
mod reading;
mod report;
mod resume;
mod retry;
mod run;
mod run_path;
mod show;
mod simulate;
mod status;
mod steer;
mod submit;
mod trials;
mod ui;
mod user;
mod verify;
mod wait;
mod watch;
mod weights;
mod worker;

use crate::error::Code;
use crate::recorded::Recorded;
use crate::report::Past;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
pub(crate) use list::json_of;
use run_path::{RunPath, lock_run, look_at_run, read_run, report_recovery};
use std::io::ErrorKind;
use std::path::Path;
use std::process::ExitCode;
use std::sync::OnceLock;
use wallaby_train::Registry;

/// A line for each exit code.
fn exit_codes() -> String {
    let line = |code: &Code| {
        let value = code.to_possible_value().expect("no code is hidden");
        format!("\n  {:<4} {}", *code as u8, value.get_help().expect("every code has a text"))
    };
    "Exit codes:".to_owned() + &Code::value_variants().iter().map(line).collect::<String>()
}

/// Fault-tolerant hyperparameter optimisation, on one machine or a cluster.
#[derive(Debug, Parser)]
#[command(name = "wallaby", version, after_help = exit_codes(), max_term_width = 100)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Run(run::RunArgs),
    Check(check::CheckArgs),
    Resume(resume::ResumeArgs),
    Extend(extend::ExtendArgs),
    Retry(retry::RetryArgs),
    Enqueue(enqueue::EnqueueArgs),
    Models(models::ModelsArgs),
    Devices(devices::DevicesArgs),
    List(list::ListArgs),
    Show(show::ShowArgs),
    Label(label::LabelArgs),
    Trials(trials::TrialsArgs),
    Best(best::BestArgs),
    Weights(weights::WeightsArgs),
    Predict(predict::PredictArgs),
    Export(export::ExportArgs),
    Hashes(hashes::HashesArgs),
    Report(report::ReportArgs),
    Ui(ui::UiArgs),
    Logs(logs::LogsArgs),
    Worker(worker::WorkerArgs),
    Verify(verify::VerifyArgs),
    Clean(clean::CleanArgs),
    Cluster(cluster::ClusterCommand),
    Node(node::NodeArgs),
    Nodes(nodes::NodesArgs),
    Members(members::MembersArgs),
    User(user::UserCommand),
    Login(login::LoginArgs),
    Logout(login::LogoutArgs),
    Events(events::EventsArgs),
    Dev(dev::DevArgs),
    Submit(submit::SubmitArgs),
    Status(status::StatusArgs),
    Watch(watch::WatchArgs),
    Wait(wait::WaitArgs),
    Pause(steer::PauseArgs),
    Cancel(steer::CancelArgs),
    Priority(steer::PriorityArgs),
    Delete(delete::DeleteArgs),
    Fetch(fetch::FetchArgs),
    Drain(steer::DrainArgs),
    Backup(backup::BackupArgs),
    Restore(backup::RestoreArgs),
    Recover(backup::RecoverArgs),
    Completions(completions::CompletionsArgs),
    Man(man::ManArgs),
    Simulate(simulate::SimulateArgs),
    Bench(bench::BenchArgs),
}

impl Command {
    /// The diagnostics that it gives without being asked.
    fn diagnostics(&self) -> &'static str {
        match self {
            Command::Node(_) => node::DIAGNOSTICS,
            _ => "off",
        }
    }
}

/// Changes to a study file on the command line.
#[derive(Debug, Clone, Args)]
struct Overrides {
    /// The number of concurrent training units; results do not depend on it
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    slots: Option<u32>,
    /// The random seed of the study
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Override a key of the study file, for example --set budget.trials=4
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = key_and_value)]
    set: Vec<String>,
}

/// Whether there is such a key is for the study file to say.
fn key_and_value(text: &str) -> Result<String, String> {
    match text.split_once('=') {
        Some((key, _)) if !key.trim().is_empty() => Ok(text.to_owned()),
        _ => Err("expected KEY=VALUE, for example budget.epochs=3".to_owned()),
    }
}

impl Overrides {
    fn to_list(&self) -> Vec<String> {
        let slots = self.slots.map(|slots| format!("run.slots={slots}"));
        let seed = self.seed.map(|seed| format!("study.seed={seed}"));
        self.set.iter().cloned().chain(slots).chain(seed).collect()
    }
}

/// How a run shows its progress.
#[derive(Debug, Clone, Copy, Args)]
struct Manner {
    /// Print only the run folder and errors
    #[arg(long, conflicts_with = "json")]
    quiet: bool,
    /// Print each event as a line of JSON
    #[arg(long)]
    json: bool,
    /// Print a line per epoch instead of the live view
    #[arg(long, conflicts_with_all = ["quiet", "json"])]
    plain: bool,
}

/// Runs the command line of this process with these model families.
pub fn main(registry: Registry) -> ExitCode {
    let matches = help::grouped(Cli::command()).get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    init_logging(cli.command.diagnostics());
    let outcome = match cli.command {
        Command::Run(args) => run::run(&args, &registry),
        Command::Check(args) => check::check(&args, &registry),
        Command::Resume(args) => resume::resume(&args, &registry),
        Command::Extend(args) => extend::extend(&args, &registry),
        Command::Retry(args) => retry::retry(&args, &registry),
        Command::Enqueue(args) => enqueue::enqueue(&args, &registry),
        Command::Models(args) => models::models(&args, &registry),
        Command::Devices(args) => devices::devices(&args),
        Command::List(args) => list::list(&args),
        Command::Show(args) => show::show(&args),
        Command::Label(args) => label::label(&args),
        Command::Trials(args) => trials::trials(&args),
        Command::Best(args) => best::best(&args),
        Command::Weights(args) => weights::weights(&args, &registry),
        Command::Predict(args) => predict::predict(&args, &registry),
        Command::Export(args) => export::export(&args),
        Command::Hashes(args) => hashes::hashes(&args),
        Command::Report(args) => report::report(&args),
        Command::Ui(args) => ui::ui(&args),
        Command::Logs(args) => logs::logs(&args),
        Command::Worker(args) => worker::worker(&args),
        Command::Verify(args) => verify::verify(&args, &registry),
        Command::Simulate(args) => simulate::simulate(&args),
        Command::Bench(args) => bench::bench(&args, &registry),
        Command::Clean(args) => clean::clean(&args),
        Command::Completions(args) => completions::completions(&args),
        Command::Man(args) => man::man(&args),
        Command::Cluster(args) => cluster::cluster(&args),
        Command::Node(args) => node::node(&args, &registry),
        Command::Nodes(args) => nodes::nodes(&args),
        Command::Members(args) => members::members(&args),
        Command::User(args) => user::user(&args),
        Command::Login(args) => login::login(&args),
        Command::Logout(args) => login::logout(&args),
        Command::Events(args) => events::events(&args),
        Command::Dev(args) => dev::dev(&args),
        Command::Submit(args) => submit::submit(&args, &registry),
        Command::Status(args) => status::status(&args),
        Command::Watch(args) => watch::watch(&args),
        Command::Wait(args) => wait::wait(&args),
        Command::Pause(args) => steer::pause(&args),
        Command::Cancel(args) => steer::cancel(&args),
        Command::Priority(args) => steer::priority(&args),
        Command::Delete(args) => delete::delete(&args),
        Command::Fetch(args) => fetch::fetch(&args, &registry),
        Command::Drain(args) => steer::drain(&args),
        Command::Backup(args) => backup::backup(&args),
        Command::Restore(args) => backup::restore(&args),
        Command::Recover(args) => backup::recover(&args),
    };
    match outcome.and_then(shown) {
        Ok(code) => ExitCode::from(code as u8),
        Err(error) => {
            report(&error.to_string());
            ExitCode::from(error.code() as u8)
        }
    }
}

/// A run that was read already.
pub(crate) struct ReadRun<'a> {
    pub(crate) recorded: &'a Recorded,
    pub(crate) past: &'a Past,
}

/// A command that only reads a run, and prints JSON.
pub(crate) enum Question {
    Show(show::ShowArgs),
    Trials(trials::TrialsArgs),
    Figures(report::ReportArgs),
}

impl Question {
    /// `None` if the command is another one.
    pub(crate) fn of(arguments: &[String]) -> Option<Self> {
        let name = std::iter::once("wallaby").chain(arguments.iter().map(String::as_str));
        match Cli::try_parse_from(name).ok()?.command {
            Command::Show(args) => Some(Self::Show(args)),
            Command::Trials(args) => Some(Self::Trials(args)),
            Command::Report(args) if args.json => Some(Self::Figures(args)),
            _ => None,
        }
    }

    /// What the command prints.
    pub(crate) fn answer(&self, run: &ReadRun) -> Result<String, crate::Error> {
        match self {
            Self::Show(args) => show::text(args, run.recorded),
            Self::Trials(args) => trials::text(args, run.recorded),
            Self::Figures(args) => report::text(args, run),
        }
    }
}

/// An outcome other than an error.
type Outcome = Result<Code, crate::Error>;

/// How many characters a line of standard output has, if it is a terminal.
fn width() -> Option<usize> {
    let term = console::Term::stdout();
    term.is_term().then(|| term.size().1.into())
}

/// Writes to standard output; a reader that has gone away is no error.
fn show(text: &str) {
    show_bytes(text.as_bytes());
}

/// As [`show`], for what is no text of ours.
fn show_bytes(bytes: &[u8]) {
    use std::io::Write;
    let mut out = std::io::stdout();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            let _ = NOT_SHOWN.set(error);
        }
        _ => {}
    }
}

/// The first error of standard output, other than a reader that has gone away.
static NOT_SHOWN: OnceLock<std::io::Error> = OnceLock::new();

/// A command whose output did not arrive has not done what it was asked.
fn shown(code: Code) -> Outcome {
    match NOT_SHOWN.get() {
        None => Ok(code),
        Some(error) => {
            let source = std::io::Error::new(error.kind(), error.to_string());
            Err(crate::Error::file(Path::new("standard output"), source))
        }
    }
}

/// Writes an error or a warning, each line with the program's name.
pub(crate) fn report(text: &str) {
    use std::io::Write;
    let mut out = std::io::stderr().lock();
    for line in text.lines() {
        let _ = writeln!(out, "wallaby: {line}");
    }
}

/// The environment variable that chooses diagnostics.
const LOG: &str = "WALLABY_LOG";

/// Diagnostics go to standard error, chosen by `WALLABY_LOG`, for example `wallaby=debug`.
fn init_logging(otherwise: &str) {
    let filter = tracing_subscriber::EnvFilter::try_from_env(LOG)
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new(otherwise));
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_well_formed_and_every_command_shows_an_example() {
        let command = Cli::command();
        command.clone().debug_assert();
        for subcommand in command.get_subcommands() {
            let help = subcommand.clone().render_long_help().to_string();
            assert!(help.contains("Example"), "{}: {help}", subcommand.get_name());
        }
    }
}
