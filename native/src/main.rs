//! The program `trilith`.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use trilith_server::archive;
use trilith_server::bench::{BenchArgs, open_trilith};
use trilith_server::maintain;
use trilith_server::operate::Problem;
use trilith_server::server::{
    Action, Cli, Config, Failure, LogFormat, completions, man, serve, template,
};
use trilith_server::sim::SimArgs;

/// Commands, entries and replies are small, short-lived and cross threads: what it is made for.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let cli = match Cli::read() {
        Ok(cli) => cli,
        Err(failure) => {
            explain(&failure);
            return ExitCode::FAILURE;
        }
    };
    let config = match cli.action {
        None => cli.serve,
        Some(Action::Serve(config)) => config,
        Some(Action::Bench(args)) => return bench(&args),
        Some(Action::Sim(args)) => return sim(&args),
        Some(Action::Cluster(args)) => return done(trilith_server::operate::run(&args)),
        Some(Action::Backup(args)) => return done(archive::backup(&args)),
        Some(Action::CheckArchive(args)) => return done(archive::check(&args)),
        Some(Action::Restore(args)) => return done(archive::restore(&args)),
        Some(Action::Import(args)) => return done(archive::import(&args)),
        Some(Action::Follow(args)) => return done(trilith_server::follow::follow(&args)),
        Some(Action::Export(args)) => return done(archive::export(&args)),
        Some(Action::Verify(args)) => return done(maintain::verify(&args)),
        Some(Action::Checkpoint(args)) => return done(maintain::checkpoint(&args)),
        Some(Action::Config) => return print(Ok(template().into_bytes())),
        Some(Action::Completions(args)) => return print(Ok(completions(&args))),
        Some(Action::Man) => return print(man()),
    };
    start_log(&config);
    let format = config.log_format;
    match serve(config) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            match format {
                LogFormat::Text => explain(&failure),
                LogFormat::Json => tracing::error!(remedy = failure.remedy, "{}", failure.what),
            }
            ExitCode::FAILURE
        }
    }
}

/// From now on what happens is logged.
fn start_log(config: &Config) {
    let log = tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_max_level(tracing::Level::from(config.log_level))
        .with_target(false);
    match config.log_format {
        LogFormat::Text => log.with_ansi(std::io::stderr().is_terminal()).init(),
        LogFormat::Json => log.json().flatten_event(true).init(),
    }
    for note in &config.notes {
        tracing::warn!("{note}");
    }
}

/// Prints a page that was made of the command line.
fn print(page: io::Result<Vec<u8>>) -> ExitCode {
    match page.and_then(|page| io::stdout().write_all(&page)) {
        Ok(()) => ExitCode::SUCCESS,
        // The reader of the output has closed it.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("trilith: {error}");
            ExitCode::FAILURE
        }
    }
}

fn explain(failure: &Failure) {
    eprintln!("trilith: {}\n         {}", failure.what, failure.remedy);
}

fn done(outcome: Result<(), Problem>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            explain(&problem.failure);
            ExitCode::from(problem.exit_code())
        }
    }
}

fn bench(args: &BenchArgs) -> ExitCode {
    match trilith_server::bench::command::run(args, &open_trilith) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("trilith: {error}");
            ExitCode::FAILURE
        }
    }
}

fn sim(args: &SimArgs) -> ExitCode {
    match trilith_server::sim::run(args) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("trilith: {error}");
            ExitCode::FAILURE
        }
    }
}
