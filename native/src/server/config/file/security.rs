//! Security settings in a file that must not be ignored: a node without them would be less protected than intended.

use std::ffi::OsString;
use std::path::Path;

use clap::Command;

use super::normalise_name;
use super::redis_format::Directive;
use crate::server::config::Config;
use crate::server::failure::Failure;

/// An unknown directive with one of these words in its name is probably a security setting.
const KEYWORDS: &str = "acl auth bind cert pass protected secret ssl tls user users";

/// Word prefixes that also mark an unknown directive as a security setting.
const KEYWORD_PREFIXES: [&str; 3] = ["aclfile", "passw", "requirepass"];

/// Redis and Valkey directives that contain one of the `KEYWORDS`, but are safe to ignore.
const SAFE_TO_IGNORE: &str = "
    acl-pubsub-default bind-source-addr cluster-announce-client-tls-port cluster-announce-tls-port
    enable-protected-configs hide-user-data-from-log
    rdma-bind tls-auto-reload-interval tls-ca-cert-dir tls-ciphers tls-ciphersuites
    tls-client-cert-file tls-client-key-file tls-client-key-file-pass tls-dh-params-file tls-key-file-pass
    tls-prefer-server-ciphers tls-session-cache-size tls-session-cache-timeout tls-session-caching";

/// Returns an error message if a directive that is not among the `known` settings must prevent startup.
pub(super) fn rejection(
    directive: &Directive,
    directives: &[Directive],
    known: &[&str],
) -> Option<String> {
    let name = directive.name.as_str();
    let has = |list: &str, word: &str| list.split_ascii_whitespace().any(|item| item == word);
    let has_value =
        |value: &str| matches!(&directive.args[..], [arg] if arg.eq_ignore_ascii_case(value));
    let has_bus_tls = directives
        .iter()
        .any(|line| line.name == "bus-tls-cert" && line.args.iter().any(|arg| !arg.is_empty()));
    let is_keyword = |word: &str| {
        let has_prefix = |prefix| word.starts_with(prefix);
        has(KEYWORDS, word) || KEYWORD_PREFIXES.into_iter().any(has_prefix)
    };
    let normalised = normalise_name(name);
    let remedy = match name {
        "rename-command" => {
            "deny the command in an ACL file instead, as in `user default on >PASSWORD ~* &* +@all -flushall`"
        }
        "tls-cluster" | "tls-replication" if has_value("no") || has_bus_tls => return None,
        "tls-cluster" | "tls-replication" => {
            "encrypt traffic between nodes with `bus-tls-cert`, `bus-tls-key` and `bus-tls-ca`"
        }
        "tls-auth-clients-user" if has_value("off") => return None,
        "tls-auth-clients-user" => "certificates do not select a user, so clients must send AUTH",
        "unixsocketgroup" => "the socket is owned by the group of the node's process",
        _ if has(SAFE_TO_IGNORE, name) => return None,
        _ if known.contains(&normalised.as_str()) => {
            let message = format!("unknown setting `{name}`; did you mean `{normalised}`?");
            return Some(message);
        }
        _ if normalised.split('-').any(is_keyword) => {
            "it looks like a security setting and cannot be ignored; correct or remove it"
        }
        _ => return None,
    };
    Some(format!("`{name}` is not supported: {remedy}"))
}

/// Checks that an empty flag or variable does not cancel the password in the file, which is a default of `command`.
pub fn check_password_is_kept(
    command: &Command,
    config: &Config,
    path: &Path,
) -> Result<(), Failure> {
    let mut options = command.get_arguments();
    let has_default = |arg: &clap::Arg| {
        let defaults = arg.get_default_values();
        defaults.iter().any(|value| !value.is_empty())
    };
    let is_in_file = options.any(|arg| arg.get_id() == "requirepass" && has_default(arg));
    if !(is_in_file && config.access.has_empty_password()) {
        return Ok(());
    }
    let path = path.display();
    Err(Failure::new(
        format!(
            "an empty --requirepass or TRILITH_REQUIREPASS would override the password in {path}"
        ),
        "set a password, or remove the flag or environment variable",
    ))
}

/// Fails if an environment variable is a misspelling of a security setting that is not otherwise set.
pub fn check_env_vars(
    names: impl Iterator<Item = OsString>,
    config: &Config,
) -> Result<(), Failure> {
    let (access, membership) = (&config.access, &config.membership);
    let settings = [
        ("TRILITH_REQUIREPASS", access.requirepass.is_some()),
        ("TRILITH_ACLFILE", access.aclfile.is_some()),
        ("TRILITH_SECRET_FILE", membership.secret_file.is_some()),
    ];
    let normalise = |name: &str| name.to_ascii_uppercase().replace(['_', '-'], "");
    for name in names {
        let name = name.to_string_lossy();
        let is_misspelt = |(known, is_set): &&(&str, bool)| {
            !is_set && name != *known && normalise(&name).starts_with(&normalise(known))
        };
        if let Some((known, _)) = settings.iter().find(is_misspelt) {
            return Err(Failure::new(
                format!("unknown environment variable {name}; did you mean {known}?"),
                "rename or unset it",
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::server::config::file::tests::parse_config;

    #[test]
    fn unsupported_security_directives_prevent_startup() {
        for (line, cause) in [
            ("rename-command FLUSHALL \"\"", "ACL file"),
            ("tls-cluster yes", "`bus-tls-cert`"),
            ("tls-replication yes", "`bus-tls-cert`"),
            ("tls-auth-clients-user CN", "AUTH"),
            ("unixsocketgroup app", "group"),
            ("bus_tls_cert node.crt", "did you mean `bus-tls-cert`?"),
            ("password river", "security setting"),
            ("requirepassword river", "security setting"),
            ("passwd river", "security setting"),
            ("tls-cluster yes\nbus-tls-cert \"\"", "`bus-tls-cert`"),
            ("requirepass-file secret", "security setting"),
        ] {
            let failure = parse_config(&format!("port 7000\n{line}\n"), &[]).unwrap_err();
            assert!(failure.contains("line 2"), "{failure}");
            assert!(failure.contains(cause), "{failure}");
            assert!(!failure.contains("river"), "{failure}");
        }
    }

    #[test]
    fn an_empty_password_in_the_file_does_not_open_the_node_to_other_machines() {
        let config =
            parse_config("requirepass \"\"\nbind 0.0.0.0\nprotected-mode no\n", &[]).unwrap();
        assert!(config.check().is_err());
    }

    #[test]
    fn a_misspelt_variable_prevents_startup_unless_its_setting_is_given() {
        let check = |name: &str, text| {
            super::check_env_vars([name.into()].into_iter(), &parse_config(text, &[]).unwrap())
        };
        for name in [
            "TRILITH_REQUIRE_PASS",
            "TRILITH_REQUIREPASS_FILE",
            "trilith_aclfile",
            "TRILITH_SECRETFILE",
        ] {
            assert!(check(name, "port 1\n").is_err(), "{name}");
        }
        assert!(check("TRILITH_PASSWORD", "port 1\n").is_ok());
        assert!(check("TRILITH_REQUIREPASS_FILE", "requirepass a\n").is_ok());
    }

    #[test]
    fn directives_that_are_safe_to_ignore_only_warn() {
        let text = "tls-cluster no\nmasterauth x\nlazyfree-lazy-user-del no\nacl-pubsub-default resetchannels\n\
                    tls-port 0\ntls-cert-file node.crt\nuser default on nopass sanitize-payload ~* &* alldbs +@all\n";
        let config = parse_config(text, &[]).unwrap();
        assert!(config.warnings[0].contains("tls-cert-file (line 6)"));
        assert!(config.check().is_ok());
    }

    #[test]
    fn a_final_port_0_disables_the_plaintext_port() {
        let config = parse_config("tls-port 6390\nport 6379\nport 0\n", &[]).unwrap();
        assert_eq!((config.port, config.tls.tls_port), (6390, Some(6390)));
    }
}
