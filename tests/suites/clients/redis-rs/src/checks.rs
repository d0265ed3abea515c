//! Checks the library's features without faults, over any kind of connection. This is the runner's `plain` phase.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use redis::cluster_routing::{RoutingInfo, SingleNodeRoutingInfo};
use redis::{Cmd, FromRedisValue, RedisResult, Value as Reply, cmd};
use serde_json::{Value, json};

use crate::value_of;

/// The connection over which the checks send commands.
pub trait Sender {
    /// Sends a command with the library's default routing.
    fn send(&mut self, command: Cmd) -> RedisResult<Reply>;
    /// Sends a command to one node.
    fn send_to(&mut self, command: Cmd, routing: RoutingInfo) -> RedisResult<Reply>;
    /// Sends commands as one pipeline.
    fn pipeline(&mut self, commands: &[Cmd]) -> RedisResult<Vec<Reply>>;
}

/// The number of operations run, or a failure message.
type CheckResult = Result<u64, String>;

/// Runs every check. `name` is the prefix of all keys; pipelined keys also contain `pipeline_tag`.
pub fn run(name: &str, pipeline_tag: &str, addresses: &[String], sender: &mut dyn Sender) -> Value {
    let mut suite = Suite {
        name,
        pipeline_tag,
        addresses,
        sender,
    };
    let mut operations = 0;
    let mut checks = BTreeMap::new();
    let mut record = |name: &'static str, result: CheckResult| {
        operations += result.as_ref().unwrap_or(&0);
        checks.insert(name, result.err().unwrap_or_default());
    };
    record("strings", suite.check_strings());
    record("counters", suite.check_counters());
    record("expiry", suite.check_expiry());
    record("several keys", suite.check_multi_key());
    record("cross slot", suite.check_cross_slot());
    record("pipelines", suite.check_pipelines());
    record("binary", suite.check_binary_data());
    record("big", suite.check_large_value());
    record("scan", suite.check_scan());
    record("whole cluster", suite.check_fan_out());
    json!({ "operations": operations, "checks": checks })
}

struct Suite<'a> {
    name: &'a str,
    pipeline_tag: &'a str,
    addresses: &'a [String],
    sender: &'a mut dyn Sender,
}

fn expect_eq<T: PartialEq + std::fmt::Debug>(actual: T, expected: T) -> Result<(), String> {
    if actual == expected {
        return Ok(());
    }
    let mut text = format!("{actual:?} instead of {expected:?}");
    text.truncate(300);
    Err(text)
}

fn parse_reply<T: FromRedisValue>(reply: Reply) -> Result<T, String> {
    T::from_redis_value(reply).map_err(|error| error.to_string())
}

fn route_to(address: &str) -> RoutingInfo {
    let (host, port) = address.rsplit_once(':').expect("the address has a port");
    RoutingInfo::SingleNode(SingleNodeRoutingInfo::ByAddress {
        host: host.to_owned(),
        port: port.parse().expect("the port is valid"),
    })
}

impl Suite<'_> {
    fn key(&self, suffix: &str) -> String {
        format!("{}:plain:{suffix}", self.name)
    }

    fn send<T: FromRedisValue>(&mut self, command: Cmd) -> Result<T, String> {
        parse_reply(
            self.sender
                .send(command)
                .map_err(|error| error.to_string())?,
        )
    }

    fn check_strings(&mut self) -> CheckResult {
        for number in 0..100 {
            let key = self.key(&number.to_string());
            self.send::<()>(Cmd::set(&key, value_of(&key)))?;
            expect_eq(self.send(Cmd::get(&key))?, Some(value_of(&key)))?;
        }
        let key = self.key("0");
        expect_eq(self.send(Cmd::del(&key))?, 1)?;
        expect_eq(self.send(Cmd::get(&key))?, None::<String>)?;
        Ok(202)
    }

    fn check_counters(&mut self) -> CheckResult {
        let key = self.key("counter");
        for number in 1..=10 {
            expect_eq(self.send(Cmd::incr(&key, 1))?, number)?;
        }
        Ok(10)
    }

    fn check_expiry(&mut self) -> CheckResult {
        let (without_short_ttls, short_lived) = (self.key("mortal"), self.key("brief"));
        self.send::<()>(Cmd::set(&without_short_ttls, "x"))?;
        expect_eq(self.send(Cmd::expire(&without_short_ttls, 100))?, 1)?;
        let ttl_s: i64 = self.send(Cmd::ttl(&without_short_ttls))?;
        expect_eq((98..=100).contains(&ttl_s), true)?;
        self.send::<()>(Cmd::pset_ex(&short_lived, "x", 50))?;
        std::thread::sleep(Duration::from_millis(100));
        expect_eq(self.send(Cmd::get(&short_lived))?, None::<String>)?;
        Ok(5)
    }

    fn check_multi_key(&mut self) -> CheckResult {
        let pairs: Vec<(String, String)> = (0..20)
            .map(|number| (self.key(&format!("{{tag}}:{number}")), number.to_string()))
            .collect();
        let (keys, values): (Vec<String>, Vec<String>) = pairs.iter().cloned().unzip();
        self.send::<()>(Cmd::mset(&pairs))?;
        expect_eq(self.send(Cmd::mget(&keys))?, values)?;
        Ok(2)
    }

    /// Checks that a node rejects a cross-slot MGET once the connection has sent CLUSTER SLOTS. The command is sent
    /// directly to the node, because the library would split it by slot.
    fn check_cross_slot(&mut self) -> CheckResult {
        let keys = [self.key("a"), self.key("b")];
        let address = &self.addresses[0];
        let mut slots = cmd("CLUSTER");
        slots.arg("SLOTS");
        let slots_reply = self.sender.send_to(slots, route_to(address));
        slots_reply.map_err(|error| error.to_string())?;
        let reply = self.sender.send_to(Cmd::mget(&keys), route_to(address));
        match reply.and_then(Reply::extract_error) {
            Err(error) if error.code() == Some("CROSSSLOT") => Ok(2),
            other => Err(format!("{other:?} instead of CROSSSLOT")),
        }
    }

    fn check_pipelines(&mut self) -> CheckResult {
        let keys: Vec<String> = (0..200)
            .map(|number| self.key(&format!("{}:{number}", self.pipeline_tag)))
            .collect();
        let writes = keys.iter().map(|key| Cmd::set(key, value_of(key)));
        let commands: Vec<Cmd> = writes.chain(keys.iter().map(Cmd::get)).collect();
        let replies = self
            .sender
            .pipeline(&commands)
            .map_err(|error| error.to_string())?;
        expect_eq(replies.len(), 400)?;
        for (key, reply) in keys.iter().zip(&replies[200..]) {
            expect_eq(parse_reply(reply.clone())?, value_of(key))?;
        }
        Ok(400)
    }

    fn check_binary_data(&mut self) -> CheckResult {
        let key = [self.key("binary").as_bytes(), b"\0\r\n\xff"].concat();
        let value: Vec<u8> = (0..=255).collect();
        self.send::<()>(Cmd::set(&key, &value[..]))?;
        expect_eq(self.send(Cmd::get(&key))?, value)?;
        Ok(2)
    }

    fn check_large_value(&mut self) -> CheckResult {
        let key = self.key("big");
        let value: Vec<u8> = (0..4_u32 << 20)
            .map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8)
            .collect();
        self.send::<()>(Cmd::set(&key, &value[..]))?;
        let actual: Vec<u8> = self.send(Cmd::get(&key))?;
        expect_eq(actual == value, true)?;
        Ok(2)
    }

    fn check_scan(&mut self) -> CheckResult {
        // Matches the keys that `check_strings` wrote and did not delete.
        let pattern = self.key("[0-9]*");
        let mut found = BTreeSet::new();
        for address in self.addresses {
            let mut cursor = "0".to_owned();
            loop {
                let mut command = cmd("SCAN");
                command
                    .arg(&cursor)
                    .arg("MATCH")
                    .arg(&pattern)
                    .arg("COUNT")
                    .arg(100);
                let reply = self.sender.send_to(command, route_to(address));
                let (next, keys): (String, Vec<String>) =
                    parse_reply(reply.map_err(|error| error.to_string())?)?;
                found.extend(keys);
                cursor = next;
                if cursor == "0" {
                    break;
                }
            }
        }
        let expected: BTreeSet<String> = (1..100)
            .map(|number| self.key(&number.to_string()))
            .collect();
        expect_eq(found, expected)?;
        Ok(1)
    }

    /// Checks FLUSHALL, DBSIZE and KEYS, which the library sends to every primary before it merges the replies.
    fn check_fan_out(&mut self) -> CheckResult {
        self.send::<()>(cmd("FLUSHALL"))?;
        let names: BTreeSet<String> = (0..300)
            .map(|number| self.key(&format!("all:{number}")))
            .collect();
        for name in &names {
            self.send::<()>(Cmd::set(name, "x"))?;
        }
        expect_eq(self.send(cmd("DBSIZE"))?, 300)?;
        let mut keys = cmd("KEYS");
        keys.arg(self.key("*"));
        expect_eq(self.send(keys)?, names)?;
        self.send::<()>(cmd("FLUSHALL"))?;
        expect_eq(self.send(cmd("DBSIZE"))?, 0)?;
        Ok(305)
    }
}
