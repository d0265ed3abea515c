//! The command-line arguments that `restore` and `import` share.

use trilith_cluster::ring::Mode;

use crate::server::parse_size;

/// The flags that select a target server instead of a directory.
pub const SERVER_FLAGS: [&str; 3] = ["at", "host", "port"];

/// Options for the ACL users and settings in a backup.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct MetadataArgs {
    /// When to restore a backup's ACL users and their passwords.
    ///
    /// `auto` keeps existing users; `yes` replaces users of the same name. A user is always skipped if restoring it
    /// would lock you out, or allow access without a password to a cluster that requires one.
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = RestorePolicy::Auto)]
    pub users: RestorePolicy,

    /// When to restore a backup's replication factor, quorums, rebalancing rate and runtime settings.
    ///
    /// `auto` changes only settings that still have their default values; `yes` overwrites all of them.
    #[arg(long, value_name = "WHEN", value_enum, default_value_t = RestorePolicy::Auto)]
    pub settings: RestorePolicy,
}

/// When to restore the users or settings in a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum RestorePolicy {
    /// Only if the target has no keys.
    Auto,
    /// Always.
    Yes,
    /// Never.
    No,
}

/// Options shared by `restore` and `import`.
#[derive(Clone, Debug, clap::Args)]
pub struct LoadArgs {
    /// Mode of the data directory to create. Defaults to the mode of the source, and to `cluster` for Redis's files.
    #[arg(long, value_name = "MODE", value_parser = crate::server::mode_parser(), conflicts_with_all = SERVER_FLAGS)]
    pub mode: Option<Mode>,

    /// Skip unsupported data, such as module types, and list it in the report instead of failing.
    #[arg(long)]
    pub skip_unsupported: bool,

    /// Memory budget for the data directory, such as 512mb or 2gb.
    #[arg(long, value_name = "SIZE", default_value = "512mb", value_parser = parse_size)]
    pub memory: u64,

    /// Print the report as JSON.
    #[arg(long)]
    pub json: bool,
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::cli::{Action, Cli};

    fn address(args: &str) -> Result<String, String> {
        let args = ["trilith"].into_iter().chain(args.split(' '));
        let cli = Cli::try_parse_from(args).map_err(|error| error.to_string())?;
        match cli.action {
            Some(Action::Backup(args)) => Ok(args.address()),
            Some(Action::Import(args)) => Ok(args.address()),
            Some(Action::Restore(args)) => Ok(args.address()),
            other => Err(format!("{other:?}")),
        }
    }

    #[test]
    fn the_address_is_taken_from_at_or_from_host_and_port() {
        for (args, expected) in [
            ("backup --to d --at 10.0.0.1:7001", "10.0.0.1:7001"),
            ("backup --to d --host 10.0.0.1 --port 7001", "10.0.0.1:7001"),
            ("backup --to d --port 7001", "127.0.0.1:7001"),
            (
                "import x.rdb --at 10.0.0.1:7001 --allow-flush",
                "10.0.0.1:7001",
            ),
            ("import x.rdb --port 7001 --allow-flush", "127.0.0.1:7001"),
            ("restore --from d --at 10.0.0.1:7001", "10.0.0.1:7001"),
            ("restore --from d --host h --port 7001", "h:7001"),
        ] {
            assert_eq!(address(args).as_deref(), Ok(expected), "{args}");
        }
    }

    #[test]
    fn host_requires_port() {
        for command in ["restore --from d", "import x.rdb"] {
            let error = address(&format!("{command} --host h")).unwrap_err();
            let (missing, _usage) = error.split_once("Usage:").unwrap();
            assert!(
                missing.contains("--port") && !missing.contains("--into"),
                "{error}"
            );
            assert!(address(&format!("{command} --into e")).is_ok());
        }
    }

    #[test]
    fn conflicting_or_missing_targets_are_rejected() {
        for args in [
            "backup --to d --at a:1 --port 2",
            "restore --from d",
            "restore --from d --at a:1 --into e",
            "import x.rdb",
            "import x.rdb --at a:1 --port 2",
            "import x.rdb --at a:1 --into d",
            "import x.rdb --into d --allow-flush",
            "import x.rdb --at a:1 --mode standalone",
        ] {
            assert!(address(args).is_err(), "{args}");
        }
    }
}
