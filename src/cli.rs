//! The command line: a contract that scripts rely on. Parses, calls, maps errors to exit codes.

mod backup;
mod bench;
mod best;
mod check;
mod clean;
mod cluster_init;
mod completions;
mod conclusion;
mod control;
mod delete;
mod dev;
mod devices;
mod enqueue;
mod events;
mod export;
mod extend;
mod fetch;
mod foreground;
mod hashes;
mod help;
mod label;
mod list;
mod local_paths;
mod login;
mod logs;
mod man;
mod members;
mod models;
mod node;
mod nodes;
mod predict;
mod read_progress;
mod report;
mod resume;
mod retry;
mod run;
mod run_path;
mod show;
mod simulate;
mod status;
mod submit;
mod trials;
mod ui;
mod user;
mod verify;
mod wait;
mod watch;
mod weights;
mod worker;

use crate::api::responses::Ack;
use crate::error::Code;
use crate::service::{ask_tell, job};
use crate::system::stderr::report;
use crate::system::version;
use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand, ValueEnum};
use run_path::{ChangedRun, Force, RunPath, connect};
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
#[command(name = "wallaby", after_help = exit_codes(), max_term_width = 100)]
#[command(version = version::describe(version::VERSION, Some(version::COMMIT)))]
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
    Cluster(cluster_init::ClusterCommand),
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
    Pause(control::PauseArgs),
    Cancel(control::CancelArgs),
    Priority(control::PriorityArgs),
    Delete(delete::DeleteArgs),
    Fetch(fetch::FetchArgs),
    Drain(control::DrainArgs),
    Backup(backup::BackupArgs),
    Restore(backup::RestoreArgs),
    Recover(backup::RecoverArgs),
    Completions(completions::CompletionsArgs),
    Man(man::ManArgs),
    Simulate(simulate::SimulateArgs),
    Bench(bench::BenchArgs),
}

impl Command {
    /// The log filter that applies when `WALLABY_LOG` is not set.
    fn default_log_filter(&self) -> &'static str {
        match self {
            Command::Node(_) => node::DEFAULT_LOG_FILTER,
            _ => "off",
        }
    }
}

/// Changes to a study file on the command line.
#[derive(Debug, Clone, Args)]
struct Overrides {
    /// How many trials train at once in a local run; on a cluster, set search.concurrency
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    slots: Option<u32>,
    /// The random seed of the study
    #[arg(long, value_name = "S")]
    seed: Option<u64>,
    /// Override a key of the study file, for example --set budget.trials=4
    #[arg(long = "set", value_name = "KEY=VALUE", value_parser = parse_override)]
    set: Vec<String>,
}

/// Checks only the `KEY=VALUE` syntax; the study file parser validates the key.
fn parse_override(text: &str) -> Result<String, String> {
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
#[derive(Debug, Clone, Copy, Default, Args)]
struct OutputMode {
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

/// The flag of changes that would count twice if they were repeated.
#[derive(Debug, Args)]
struct Idempotency {
    /// Apply the same change with the same key only once [default: a random key,
    /// reused only after an unknown outcome]
    #[arg(long, value_name = "KEY")]
    idempotency_key: Option<String>,
}

/// Runs the command line of this process with these model families.
pub fn main(registry: Registry) -> ExitCode {
    crate::system::open_files::raise_limit();
    if std::env::args_os().skip(1).eq([job::ARGUMENT]) {
        init_logging("off");
        job::serve(&registry);
        return ExitCode::SUCCESS;
    }
    if std::env::args_os().skip(1).eq([ask_tell::ARGUMENT]) {
        init_logging("off");
        return exit_code(ask_tell::serve(&registry).map(|()| Code::Done));
    }
    let matches = help::grouped(local_paths::rejecting_urls(Cli::command())).get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    init_logging(cli.command.default_log_filter());
    if let Err(error) = local_paths::check_variables() {
        return exit_code(Err(error));
    }
    let outcome = match cli.command {
        Command::Run(args) => run::run(&args, &registry),
        Command::Check(args) => check::check(&args, &registry),
        Command::Resume(args) => resume::resume(&args, &registry),
        Command::Extend(args) => extend::extend(&args, &registry),
        Command::Retry(args) => retry::retry(&args, &registry),
        Command::Enqueue(args) => enqueue::enqueue(&args, &registry),
        Command::Models(args) => models::models(&args, &registry),
        Command::Devices(args) => devices::devices(&args, &registry),
        Command::List(args) => list::list(&args, &registry),
        Command::Show(args) => show::show(&args, &registry),
        Command::Label(args) => label::label(&args, &registry),
        Command::Trials(args) => trials::trials(&args, &registry),
        Command::Best(args) => best::best(&args, &registry),
        Command::Weights(args) => weights::weights(&args, &registry),
        Command::Predict(args) => predict::predict(&args, &registry),
        Command::Export(args) => export::export(&args, &registry),
        Command::Hashes(args) => hashes::hashes(&args, &registry),
        Command::Report(args) => report::report(&args, &registry),
        Command::Ui(args) => ui::ui(&args, &registry),
        Command::Logs(args) => logs::logs(&args, &registry),
        Command::Worker(args) => worker::worker(&args),
        Command::Verify(args) => verify::verify(&args, &registry),
        Command::Simulate(args) => simulate::simulate(&args),
        Command::Bench(args) => bench::bench(&args, &registry),
        Command::Clean(args) => clean::clean(&args, &registry),
        Command::Completions(args) => completions::completions(&args),
        Command::Man(args) => man::man(&args),
        Command::Cluster(args) => cluster_init::cluster(&args),
        Command::Node(args) => node::node(&args, &registry),
        Command::Nodes(args) => nodes::nodes(&args, &registry),
        Command::Members(args) => members::members(&args, &registry),
        Command::User(args) => user::user(&args, &registry),
        Command::Login(args) => login::login(&args),
        Command::Logout(args) => login::logout(&args),
        Command::Events(args) => events::events(&args, &registry),
        Command::Dev(args) => dev::dev(&args),
        Command::Submit(args) => submit::submit(&args, &registry),
        Command::Status(args) => status::status(&args, &registry),
        Command::Watch(args) => watch::watch(&args, &registry),
        Command::Wait(args) => wait::wait(&args, &registry),
        Command::Pause(args) => control::pause(&args, &registry),
        Command::Cancel(args) => control::cancel(&args, &registry),
        Command::Priority(args) => control::priority(&args, &registry),
        Command::Delete(args) => delete::delete(&args, &registry),
        Command::Fetch(args) => fetch::fetch(&args, &registry),
        Command::Drain(args) => control::drain(&args, &registry),
        Command::Backup(args) => backup::backup(&args, &registry),
        Command::Restore(args) => backup::restore(&args),
        Command::Recover(args) => backup::recover(&args),
    };
    exit_code(outcome.and_then(check_stdout))
}

fn exit_code(outcome: CommandResult) -> ExitCode {
    match outcome {
        Ok(code) => ExitCode::from(code as u8),
        Err(error) => {
            report(&error.to_string());
            ExitCode::from(error.code() as u8)
        }
    }
}

/// The result of a command: an exit code, or an error to print.
type CommandResult = Result<Code, crate::error::Error>;

fn acknowledge(ack: &Ack) -> CommandResult {
    if !ack.message.is_empty() {
        show(&format!("{}\n", ack.message));
    }
    Ok(Code::Done)
}

/// The width of standard output in columns, if it is a terminal.
fn terminal_width() -> Option<usize> {
    let term = console::Term::stdout();
    term.is_term().then(|| term.size().1.into())
}

/// Writes to standard output. A broken pipe is not an error.
fn show(text: &str) {
    show_bytes(text.as_bytes());
}

/// Like [`show`], for raw bytes.
fn show_bytes(bytes: &[u8]) {
    show_stream(bytes);
}

fn show_stream(mut content: impl std::io::Read) {
    use std::io::Write;
    let mut out = std::io::stdout();
    match std::io::copy(&mut content, &mut out).and_then(|_| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            let _ = STDOUT_ERROR.set(error);
        }
        _ => {}
    }
}

/// The first error in writing to standard output, other than a broken pipe.
static STDOUT_ERROR: OnceLock<std::io::Error> = OnceLock::new();

/// Fails the command if its output could not be written.
fn check_stdout(code: Code) -> CommandResult {
    match STDOUT_ERROR.get() {
        None => Ok(code),
        Some(error) => {
            let source = std::io::Error::new(error.kind(), error.to_string());
            Err(crate::error::Error::file(Path::new("standard output"), source))
        }
    }
}

/// The environment variable that holds the log filter.
const LOG_VARIABLE: &str = "WALLABY_LOG";

/// Logs to standard error, filtered by `WALLABY_LOG`, for example `wallaby=debug`.
fn init_logging(default_filter: &str) {
    let filter = tracing_subscriber::EnvFilter::try_from_env(LOG_VARIABLE)
        .unwrap_or_else(|_| tracing_subscriber::EnvFilter::new(default_filter));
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
