//! Whether settings fit each other, and this machine.

use trilith_frontend::info::format_size;

use super::config::Config;
use crate::failure::Failure;

/// A budget below it is most likely a number whose unit was forgotten.
const MEMORY_USUAL_MIN: u64 = 1 << 20;

impl Config {
    /// What is to be said of the settings before the node starts.
    ///
    /// # Errors
    /// With them a node would not work, or not as they say.
    pub(crate) fn check(&self) -> Result<Vec<String>, Failure> {
        let membership = &self.membership;
        let files = [
            &membership.bus_tls_cert,
            &membership.bus_tls_key,
            &membership.bus_tls_ca,
        ];
        let given = files.into_iter().flatten().count();
        // The command line sees to it for options, and not for what a file says.
        if !matches!(given, 0 | 3) {
            return Err(Failure::new(
                "incomplete TLS settings for the cluster bus",
                "set all of --bus-tls-cert, --bus-tls-key and --bus-tls-ca, or none",
            ));
        }
        self.check_protection()?;
        self.sentinel.check_tls(self.port, self.tls.tls_port)?;
        let mut notes = Vec::from_iter(memory_note(self.memory, machine_bytes()));
        if self.access.has_empty_password() {
            notes.push("--requirepass is empty and has no effect".to_owned());
        }
        Ok(notes)
    }

    /// Rejects settings that ask for protection and would have no effect.
    fn check_protection(&self) -> Result<(), Failure> {
        let tls = &self.tls;
        let files = [&tls.tls_cert_file, &tls.tls_key_file, &tls.tls_ca_cert_file];
        if tls.tls_port.is_none() && files.iter().any(|file| file.is_some()) {
            return Err(Failure::new(
                "client TLS files are set without --tls-port, so no connection would use TLS",
                "set --tls-port (to the value of --port to require TLS), or remove the TLS settings",
            ));
        }
        let is_local =
            self.bind.is_loopback() && (self.http_port == 0 || self.http_bind.is_loopback());
        if self.access.has_empty_password() && self.access.is_open_to_all() && !is_local {
            return Err(Failure::new(
                "the password (--requirepass, TRILITH_REQUIREPASS or configuration file) is empty and protected mode \
                 is off, so anyone could connect",
                "set a password, or remove the setting to run without one",
            ));
        }
        Ok(())
    }

    /// Beside a TLS port, port 0 means what it does in Redis: no plain connections, instead of any free port.
    pub(crate) fn close_plain_port(&mut self) {
        if let (0, Some(tls_port)) = (self.port, self.tls.tls_port) {
            self.port = tls_port;
        }
    }
}

/// What is strange about a memory budget on a machine with so much memory.
fn memory_note(budget: u64, machine: Option<u64>) -> Option<String> {
    if budget < MEMORY_USUAL_MIN {
        return Some(format!(
            "--memory is only {budget} bytes, so the node will be slow; did you omit a unit such as mb?"
        ));
    }
    let machine = machine.filter(|machine| budget > *machine)?;
    Some(format!(
        "--memory {} exceeds the {} available to this process, which may be killed as the data grows",
        format_size(budget),
        format_size(machine)
    ))
}

/// Memory of this machine; none if the system does not report it.
pub(super) fn physical_bytes() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/meminfo").ok()?;
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

/// Memory of this machine, or of the container if that may use less; none if the system does not tell.
fn machine_bytes() -> Option<u64> {
    let read = |path: &str| std::fs::read_to_string(path).ok();
    let limits = [
        "/sys/fs/cgroup/memory.max",
        "/sys/fs/cgroup/memory/memory.limit_in_bytes",
    ];
    // Without a limit there is a word, or no file.
    let limits = limits
        .into_iter()
        .filter_map(|path| read(path)?.trim().parse().ok());
    physical_bytes().into_iter().chain(limits).min()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::tests::config;

    #[test]
    fn budgets_that_make_no_sense_on_the_machine_are_told() {
        let (mb, gb) = (1 << 20, 1 << 30);
        assert_eq!(memory_note(512 * mb, Some(gb)), None);
        assert_eq!(memory_note(gb, None), None);
        let forgotten = memory_note(512, Some(gb)).unwrap();
        assert!(forgotten.contains("512 bytes"), "{forgotten}");
        let large = memory_note(64 * gb, Some(8 * gb)).unwrap();
        assert!(
            large.contains("64.00G") && large.contains("8.00G"),
            "{large}"
        );
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_system_tells_how_much_memory_there_is() {
        assert!(machine_bytes().unwrap() > 1 << 20);
    }

    #[test]
    fn protection_that_would_have_no_effect_is_rejected() {
        let check = |options: &str| config(&options.split(' ').collect::<Vec<_>>()).check();
        assert!(check("--tls-ca-cert-file ca.crt").is_err());
        assert!(check("--tls-ca-cert-file ca.crt --tls-port 6390").is_ok());
        assert!(check("--requirepass= --protected-mode no --bind 0.0.0.0").is_err());
        assert!(check("--requirepass= --bind 0.0.0.0").is_ok());
        assert!(check("--protected-mode no --bind 0.0.0.0").is_ok());
    }

    #[test]
    fn port_0_beside_a_tls_port_opens_no_plain_port() {
        let mut config = config(&["--tls-port", "6390"]);
        assert_eq!(config.port, 0);
        config.close_plain_port();
        assert_eq!(config.port, 6390);
    }

    #[test]
    fn files_for_tls_between_nodes_come_together() {
        let mut config = config(&[]);
        assert!(config.check().is_ok());
        config.membership.bus_tls_cert = Some("node.crt".into());
        assert!(config.check().is_err());
    }
}
