//! Security settings in a file that must not be ignored: a node without them would be less protected than intended.

use std::path::Path;

use clap::Command;

use super::plain_name;
use super::redis_form::Directive;
use crate::server::config::Config;
use crate::server::failure::Failure;

/// An unknown directive with one of these words in its name is probably meant to protect the node.
const KEYWORDS: &str =
    "acl auth bind cert pass password protected requirepass secret ssl tls user users";

/// Directives of Redis and Valkey that have such a word, and without which a node is no less protected.
const HARMLESS: &str = "
    acl-pubsub-default bind-source-addr cluster-announce-client-tls-port cluster-announce-tls-port
    enable-protected-configs hide-user-data-from-log lazyfree-lazy-user-del lazyfree-lazy-user-flush
    max-new-tls-connections-per-cycle rdma-bind tls-auto-reload-interval tls-ca-cert-dir tls-ciphers tls-ciphersuites
    tls-client-cert-file tls-client-key-file tls-client-key-file-pass tls-dh-params-file tls-key-file-pass
    tls-prefer-server-ciphers tls-protocols tls-session-cache-size tls-session-cache-timeout tls-session-caching";

/// Why a directive that is not among the `known` settings prevents the start, if it does.
pub(super) fn refusal(directive: &Directive, all: &[Directive], known: &[&str]) -> Option<String> {
    let name = directive.name.as_str();
    let has = |list: &str, word: &str| list.split_ascii_whitespace().any(|one| one == word);
    let is = |value: &str| matches!(&directive.words[..], [one] if one.eq_ignore_ascii_case(value));
    let has_bus_tls = all.iter().any(|one| one.name == "bus-tls-cert");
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
        "unixsocketgroup" => "the socket belongs to the group that the node runs as",
        _ if has(HARMLESS, name) => return None,
        _ if known.contains(&plain.as_str()) => {
            return Some(format!("there is no setting `{name}`; `{plain}` is one"));
        }
        _ if plain.split('-').any(|word| has(KEYWORDS, word)) => {
            "it looks like a security setting, so correct or remove it"
        }
        _ => return None,
    };
    Some(format!("`{name}` is not supported: {remedy}"))
}

/// Checks that an empty flag or variable does not cancel the password in the file, which is a default of `command`.
pub(super) fn check_password_is_kept(
    command: &Command,
    config: &Config,
    path: &Path,
) -> Result<(), Failure> {
    let mut options = command.get_arguments();
    let is_in_file =
        options.any(|arg| arg.get_id() == "requirepass" && !arg.get_default_values().is_empty());
    if !(is_in_file && config.access.has_empty_password()) {
        return Ok(());
    }
    Err(Failure::new(
        format!(
            "An empty --requirepass or TRILITH_REQUIREPASS would override the password in {}.",
            path.display()
        ),
        "Give it a value, or remove it",
    ))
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
            ("bus_tls_cert node.crt", "`bus-tls-cert` is one"),
            ("password river", "security setting"),
            ("requirepass-file secret", "security setting"),
        ] {
            let failure = served(&format!("port 7000\n{line}\n"), &[]).unwrap_err();
            let is_named = failure.contains("line 2") && failure.contains(cause);
            assert!(is_named && !failure.contains("river"), "{failure}");
        }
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
