//! The environment variables that Kubernetes sets for each Service in a pod's namespace.
//!
//! A Service named `trilith` yields `TRILITH_PORT=tcp://10.0.0.9:6379`, which collides with a setting. Only such values
//! are ignored: any other invalid value must still be rejected.

use std::env;
use std::net::SocketAddr;

use clap::Command;

/// The names of the service variables that were removed from the environment.
#[derive(Debug)]
pub struct ServiceLinks(Vec<String>);

impl ServiceLinks {
    /// Removes the service variables that may collide with settings, for this process and its children.
    ///
    /// # Safety
    /// No other thread may be running.
    pub unsafe fn remove() -> Self {
        let links = env::vars_os().filter_map(|(name, value)| {
            let name = name.into_string().ok()?;
            is_service_link(&name, value.to_str()?).then_some(name)
        });
        let names: Vec<String> = links.collect();
        for name in &names {
            // SAFETY: no other thread reads the environment, as the caller guarantees.
            unsafe { env::remove_var(name) };
        }
        Self(names)
    }

    /// Returns a log message that lists the removed variables that collide with settings of `command`, if any.
    pub(super) fn log_message(&self, command: &Command) -> Option<String> {
        let settings = command.get_arguments();
        let settings = settings.filter_map(|setting| setting.get_env()?.to_str());
        let ignored: Vec<&str> = settings
            .filter(|setting| self.0.iter().any(|name| name == setting))
            .collect();
        let list = ignored.join(", ");
        (!ignored.is_empty()).then(|| format!("ignoring Kubernetes service variables: {list}"))
    }
}

fn is_service_link(name: &str, value: &str) -> bool {
    let is_service_url = |(protocol, address): (&str, &str)| {
        matches!(protocol, "tcp" | "udp" | "sctp") && address.parse::<SocketAddr>().is_ok()
    };
    name.starts_with("TRILITH_")
        && name.ends_with("_PORT")
        && value.split_once("://").is_some_and(is_service_url)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_service_url_in_a_port_variable_is_a_link() {
        for value in ["tcp://127.0.0.9:6379", "udp://[::1]:1"] {
            assert!(is_service_link("TRILITH_PORT", value));
            assert!(is_service_link("TRILITH_TLS_PORT", value));
            assert!(!is_service_link("TRILITH_REQUIREPASS", value));
        }
        for value in ["6379", "", "tcp://", "tcp://6379", "http://127.0.0.9:6379"] {
            assert!(!is_service_link("TRILITH_PORT", value), "{value}");
        }
    }
}
