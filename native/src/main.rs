//! The program `trilith`.

use std::fmt::Display;
use std::io::{self, Write};
use std::process::ExitCode;

use trilith_server::allocator::Allocator;
use trilith_server::archive;
use trilith_server::bench::{command::run as bench, open_trilith};
use trilith_server::cli::{Action, Cli, ServiceLinks, completions, man, print_warnings};
use trilith_server::maintain;
use trilith_server::operate::Problem;
use trilith_server::server::{Failure, LogFormat, serve, template};
use trilith_server::signals::{self, Role};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn main() -> ExitCode {
    // SAFETY: no other thread has been started.
    unsafe { Allocator::configure() };
    // SAFETY: as above.
    let links = unsafe { ServiceLinks::remove() };
    let role = Cli::role();
    if role == Role::Tool {
        print_warnings();
    }
    let cli = match signals::install(role).and_then(|()| Cli::read(&links)) {
        Ok(cli) => cli,
        Err(failure) => {
            explain(&failure);
            return ExitCode::FAILURE;
        }
    };
    let config = match cli.action {
        None => cli.serve,
        Some(Action::Serve(config)) => config,
        Some(Action::Bench(args)) => return judged(bench(&args, &open_trilith).map(|()| true)),
        Some(Action::Sim(args)) => return judged(trilith_server::sim::run(&args)),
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
    config.start_log();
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

/// Prints a page that was made of the command line.
fn print(page: io::Result<Vec<u8>>) -> ExitCode {
    match page.and_then(|page| io::stdout().write_all(&page)) {
        // The reader of the output has closed it.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        written => judged(written.map(|()| true)),
    }
}

fn explain(failure: &Failure) {
    let Failure { what, remedy, .. } = failure;
    let _ = writeln!(io::stderr(), "trilith: {what}\n         {remedy}");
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

/// The exit code of a run that has passed, has failed, or could not be made.
fn judged(outcome: Result<bool, impl Display>) -> ExitCode {
    let has_passed = outcome.unwrap_or_else(|error| {
        let _ = writeln!(io::stderr(), "trilith: {error}");
        false
    });
    ExitCode::from(u8::from(!has_passed))
}
