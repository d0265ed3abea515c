//! Security settings in a file that must not be ignored: a node without them would be less protected than intended.

use std::ffi::OsString;
use std::path::Path;

use clap::Command;

use super::plain_name;
use super::redis_form::Directive;
use crate::failure::Failure;
use crate::server::config::Config;

/// An unknown directive with one of these words in its name is probably meant to protect the node.
const KEYWORDS: &str = "acl auth bind cert pass protected secret ssl tls user users";

/// So is one with a word that begins like this.
const STEMS: [&str; 3] = ["aclfile", "passw", "requirepass"];

/// Directives of Redis and Valkey that have such a word, and without which a node is no less protected.
const HARMLESS: &str = "
    acl-pubsub-default bind-source-addr cluster-announce-client-tls-port cluster-announce-tls-port
    enable-protected-configs hide-user-data-from-log
    rdma-bind tls-auto-reload-interval tls-ca-cert-dir tls-ciphers tls-ciphersuites
    tls-client-cert-file tls-client-key-file tls-client-key-file-pass tls-dh-params-file tls-key-file-pass
    tls-prefer-server-ciphers tls-session-cache-size tls-session-cache-timeout tls-session-caching";

/// Why a directive that is not among the `known` settings prevents the start, if it does.
pub(super) fn refusal(directive: &Directive, all: &[Directive], known: &[&str]) -> Option<String> {
    let name = directive.name.as_str();
    let has = |list: &str, word: &str| list.split_ascii_whitespace().any(|one| one == word);
    let is = |value: &str| matches!(&directive.words[..], [one] if one.eq_ignore_ascii_case(value));
    let has_bus_tls = all
        .iter()
        .any(|one| one.name == "bus-tls-cert" && one.words.iter().any(|word| !word.is_empty()));
    let plain = plain_name(name);
    let remedy = match name {
        "rename-command" => {
            "deny the command in an ACL file instead, as in `user default on >PASSWORD ~* &* +@all -flushall`"
        }
        "tls-cluster" | "tls-replication" if is("no") || has_bus_tls => return None,
        "tls-cluster" | "tls-replication" => {
            "encrypt traffic between nodes with `bus-tls-cert`, `bus-tls-key` and `bus-tls-ca`"
        }
        "tls-auth-clients-user" if is("off") => return None,
        "tls-auth-clients-user" => "certificates do not select a user, so clients must send AUTH",
        "unixsocketgroup" => "the socket is owned by the group of the node's process",
        _ if has(HARMLESS, name) => return None,
        _ if known.contains(&plain.as_str()) => {
            return Some(format!("unknown setting `{name}`; did you mean `{plain}`?"));
        }
        _ if plain
            .split('-')
            .any(|word| has(KEYWORDS, word) || STEMS.iter().any(|stem| word.starts_with(stem))) =>
        {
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
        arg.get_default_values()
            .iter()
            .any(|value| !value.is_empty())
    };
    let is_in_file = options.any(|arg| arg.get_id() == "requirepass" && has_default(arg));
    if !(is_in_file && config.access.has_empty_password()) {
        return Ok(());
    }
    Err(Failure::new(
        format!(
            "an empty --requirepass or TRILITH_REQUIREPASS would override the password in {}",
            path.display()
        ),
        "set a password, or remove the flag or environment variable",
    ))
}

/// Checks that no variable of the environment is a misspelling of one that would protect the node.
pub fn check_variables(
    names: impl Iterator<Item = OsString>,
    config: &Config,
) -> Result<(), Failure> {
    let settings = [
        ("TRILITH_REQUIREPASS", config.access.requirepass.is_some()),
        ("TRILITH_ACLFILE", config.access.aclfile.is_some()),
        (
            "TRILITH_SECRET_FILE",
            config.membership.secret_file.is_some(),
        ),
    ];
    let letters = |name: &str| name.to_ascii_uppercase().replace(['_', '-'], "");
    for name in names {
        let name = name.to_string_lossy();
        let is_meant = |(known, is_set): &&(&str, bool)| {
            !is_set && name != *known && letters(&name).starts_with(&letters(known))
        };
        if let Some((known, _)) = settings.iter().find(is_meant) {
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
    use super::super::tests::served;

    #[test]
    fn unsupported_security_directives_prevent_the_start() {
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
            let failure = served(&format!("port 7000\n{line}\n"), &[]).unwrap_err();
            let is_named = failure.contains("line 2") && failure.contains(cause);
            assert!(is_named && !failure.contains("river"), "{failure}");
        }
    }

    #[test]
    fn an_empty_password_in_the_file_does_not_open_the_node_to_other_machines() {
        let config = served("requirepass \"\"\nbind 0.0.0.0\nprotected-mode no\n", &[]).unwrap();
        assert!(config.check().is_err());
    }

    #[test]
    fn a_misspelt_variable_prevents_the_start_unless_its_setting_is_given() {
        let check = |name: &str, text| {
            super::check_variables([name.into()].into_iter(), &served(text, &[]).unwrap())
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
    fn directives_that_weaken_nothing_are_only_listed() {
        let text = "tls-cluster no\nmasterauth x\nlazyfree-lazy-user-del no\nacl-pubsub-default resetchannels\n\
                    tls-port 0\ntls-cert-file node.crt\nuser default on nopass sanitize-payload ~* &* alldbs +@all\n";
        let config = served(text, &[]).unwrap();
        assert!(config.notes[0].contains("tls-cert-file (line 6)"));
        assert!(config.check().is_ok());
    }

    #[test]
    fn a_last_port_0_closes_the_plain_port() {
        let config = served("tls-port 6390\nport 6379\nport 0\n", &[]).unwrap();
        assert_eq!((config.port, config.tls.tls_port), (6390, Some(6390)));
    }
}
