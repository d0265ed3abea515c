//! A virtual network with one namespace per machine. Each machine's veth link attaches to one of two bridges. A machine on
//! the `apart` bridge is reachable only by the test's clients.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;

use crate::cluster::Machine;
use crate::namespaces::run;

/// The address of the test's clients, on both bridges.
const CLIENT_IP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 254);

/// Both bridges share this MAC address, so that a machine that moves between them still reaches the clients.
const MAC: &str = "02:00:00:00:00:fe";

/// The port of every node.
const PORT: u16 = 7000;

/// The file that is mounted over /etc/hosts inside the namespaces.
const HOSTS_FILE: &str = "/run/hosts";

/// Simulated machines on a bridged network, which a test can partition and renumber.
pub struct Network {
    /// The last octet of each machine's address.
    octets: Vec<u8>,
}

impl Network {
    /// Creates the network. The caller must be in private namespaces.
    pub fn new(machines: u8) -> io::Result<Self> {
        for (bridge, mask) in [("together", 24), ("apart", 32)] {
            run(&format!("ip link add {bridge} address {MAC} type bridge"))?;
            run(&format!("ip addr add {CLIENT_IP}/{mask} dev {bridge}"))?;
            run(&format!("ip link set {bridge} up"))?;
        }
        let octets: Vec<u8> = (1..=machines).collect();
        for (machine, &octet) in octets.iter().enumerate() {
            let (name, host) = (format!("machine-{machine}"), address_of(octet));
            run(&format!("ip netns add {name}"))?;
            let peer = format!("peer name eth0 netns {name}");
            run(&format!("ip link add cable-{machine} type veth {peer}"))?;
            run(&format!("ip link set cable-{machine} master together up"))?;
            run(&format!("ip -n {name} addr add {host}/24 dev eth0"))?;
            run(&format!("ip -n {name} link set eth0 up"))?;
            run(&format!("ip -n {name} link set lo up"))?;
        }
        Ok(Self { octets })
    }

    /// Returns the machines on which a cluster's nodes can run.
    pub fn machines(&self) -> Vec<Machine> {
        let machine = |(machine, &octet): (usize, &u8)| Machine {
            host: IpAddr::V4(address_of(octet)),
            port: PORT,
            announce: None,
            launcher: vec![
                "nsenter".into(),
                format!("--net=/run/netns/machine-{machine}"),
            ],
        };
        self.octets.iter().enumerate().map(machine).collect()
    }

    /// Assigns new addresses to the machines, given as last octets.
    pub fn renumber(&mut self, octets: &[u8]) -> io::Result<()> {
        for (machine, &octet) in octets.iter().enumerate() {
            let (name, host) = (format!("machine-{machine}"), address_of(octet));
            run(&format!("ip -n {name} addr flush dev eth0"))?;
            run(&format!("ip -n {name} addr add {host}/24 dev eth0"))?;
        }
        self.octets = octets.to_vec();
        Ok(())
    }

    /// Maps host names to the machines' current addresses. `names` returns a machine's names, separated by spaces.
    pub fn set_host_names(&self, names: impl Fn(usize) -> String) -> io::Result<()> {
        let machines = self.octets.iter().enumerate();
        let lines =
            machines.map(|(machine, &octet)| format!("{} {}\n", address_of(octet), names(machine)));
        let is_first = !Path::new(HOSTS_FILE).exists();
        std::fs::write(HOSTS_FILE, lines.collect::<String>())?;
        match is_first {
            true => run(&format!("mount --bind {HOSTS_FILE} /etc/hosts")),
            false => Ok(()),
        }
    }

    /// Isolates a machine from the other machines. Clients can still reach it.
    pub fn isolate(&self, machine: usize) -> io::Result<()> {
        let host = address_of(self.octets[machine]);
        run(&format!("ip link set cable-{machine} master apart"))?;
        run(&format!("ip route add {host}/32 dev apart src {CLIENT_IP}"))
    }

    /// Reconnects an isolated machine to the others.
    pub fn reconnect(&self, machine: usize) -> io::Result<()> {
        let host = address_of(self.octets[machine]);
        run(&format!("ip link set cable-{machine} master together"))?;
        run(&format!("ip route del {host}/32 dev apart"))
    }
}

fn address_of(octet: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 77, 0, octet)
}
