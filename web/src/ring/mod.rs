//! JavaScript bindings for [`trilith_sim::live::Ring`], a simulated cluster that runs in one page or process.
//!
//! The caller drives the simulation: it calls [`advance`](Ring::advance) to move virtual time forward, then reads
//! [`frame`](Ring::frame), [`events`](Ring::events) and [`answers`](Ring::answers). All calls are synchronous. An
//! invalid call changes nothing and throws an `Error` with the code `INVALID`; other failures have the code `FAILED`.
//! Nodes are numbered from 1 in the order they were added, and keep their numbers.
//!
//! # Opening
//!
//! `Ring.open(options?)` takes these options, shown with their defaults:
//!
//! ```ts
//! interface RingOptions {
//!   nodes?: number        // 5; 1 to 16
//!   n?: number            // 3; replication factor, at most nodes
//!   w?: number            // 2; write quorum, 1 to n
//!   r?: number            // 2; read quorum, 1 to n
//!   seed?: number         // 1; an integer up to 2^53 - 1
//!   sync?: "always" | "everysec" | "no"   // "always"
//!   memoryBytes?: number  // 4194304 per node
//!   memtableBytes?: number // 65536
//!   archive?: boolean     // false; write an AOF and RDB snapshots
//! }
//! ```
//!
//! `Ring.replay(script)` opens a ring and replays a script to its end.
//!
//! # Time
//!
//! `advance(ms)` advances by a duration, `step()` to the next scheduled event, and `advanceToEvent()` until the trace
//! has a new row (at most 10,000 ms). `nowMs` is the virtual time in milliseconds, with microsecond precision. In a
//! native build, one virtual second takes about 40 ms of CPU time with five or nine idle nodes, and about 70 ms at 500
//! requests per second.
//!
//! # Actions
//!
//! Every action is recorded in the script. Where `node` is optional, `undefined` means all nodes.
//!
//! | method | description |
//! |---|---|
//! | `ask(node, words, how?)` | sends the command `words`, such as `["SET", key, value]` (strings or bytes), and returns the request ID; `how` is the consistency, `{w?, r?, weak?}` |
//! | `explain(node, words)` | like `ask`, under EXPLAIN |
//! | `load({perS, keys, pattern, reads, valueBytes})` | generates a workload; `pattern` is `"uniform"`, `"hot"` (half of all requests go to one key) or `"sequence"` (each key once); `reads` is a percentage. Keys are `user:000`, `user:001` and so on. `load({perS: 0})` stops it |
//! | `kill(node, power?)` | kills the process; with `power`, unsynced data is lost |
//! | `restart(node)` | starts a node, killing it first if it is running |
//! | `pause(node)`, `resume(node)` | suspends and resumes the process |
//! | `wipe(node)` | erases the disk; a new node joins in its place |
//! | `partition(groups)` | partitions the network into arrays of nodes; unlisted nodes form one more group |
//! | `heal()` | ends the partition; packet delay and loss stay in effect |
//! | `delay(ms, node?)` | delays packets by up to `ms`; 0 removes the delay |
//! | `drop(share, node?)` | drops this fraction of packets, 0 to 1 |
//! | `skew(node, ms)` | sets the offset of the node's wall clock |
//! | `addNode()`, `drainNode(node)`, `setQuorum(n, w, r)` | change the cluster configuration |
//! | `act(text)` | performs any of these in script syntax: `"kill 2"` |
//!
//! `price(text)` returns a warning if the action could lose data despite N, W and R, otherwise `undefined`. It does
//! not perform the action.
//!
//! # Replies
//!
//! `answers()` returns `{id, node, askedMs, answeredMs, error?, value?}` for each `ask` or `explain` request that has
//! completed since the last call. `value` is a string (simple string), a `Uint8Array` (bulk string), a number, `null`,
//! or an array of these. `error` is the text of an error reply and starts with its code: `UNKNOWN` means that the write
//! may or may not take effect, `REFUSED` that the node is down. After any code but `UNKNOWN`, nothing was written.
//!
//! Replies follow RESP3: a score is a number, and a map is an array of pairs. Blocking commands wait in
//! virtual time. SELECT applies to all later requests, whichever node they go to.
//!
//! # Observing
//!
//! `frame(withHeartbeats)` returns the current state as a `Float64Array`. Its header has 16 numbers: layout (1),
//! time in ms, nodes, ranges (257; the meta range is last), packets, requests, acknowledged, answered, refused,
//! unknown, open, N, W, R, trace rows so far, and ranges without a leader. These sections follow:
//!
//! | section | numbers per row | columns |
//! |---|---|---|
//! | nodes | 8 | number, state (0 dead, 1 running, 2 paused, 3 starting, 4 draining, 5 gone), ranges led, ranges held, clock skew in ms, memtable bytes, SSTable bytes, keys |
//! | ranges | 4 | leader (0: none), term, bitmask of replicas (node `k` is bit `k - 1`; below 2^32), preferred leader (0 for the meta range) |
//! | packets in flight | 8 | id, from, to, message kind, sent at ms, arrives at ms, range, index. Progress is `(now - sent) / (arrives - sent)` |
//! | pending requests | 4 | id, node, sent at ms, 1 for a write |
//!
//! `events()` returns the trace since the last call as a `Float64Array` with 10 numbers per row: time in ms, kind,
//! node, other node (0 for none), range (0 to 255, 256 for meta, -1 for none), term, index, id, detail, more. At most
//! 100,000 rows are buffered; `eventsDropped` counts those dropped before the last result. `Ring.eventKinds()` returns
//! `[code, name]` for each kind:
//!
//! | kinds | node | other | id | detail | more |
//! |---|---|---|---|---|---|
//! | sent | sender | receiver | packet | message kind | arrives at ms; 0 if it never does |
//! | delivered | receiver | sender | packet | kind of the first message | sent at ms |
//! | dropped | sender | receiver | packet | kind of the first message | 0 |
//! | voted | voter | candidate | | | |
//! | appended | replica's node | | | 1 if a client waits for it | |
//! | acked, snapshot-started, mismatch | leader | follower | | | |
//! | diverged | replica's node | | | entries lost | |
//! | asked | contacted node | | request | 1 for a write | |
//! | answered | contacted node | | request | 0 succeeded, 1 rejected or failed, 2 unknown | request time in ms |
//! | killed, started, paused, resumed, wiped, gone, failed | the node | | | | |
//! | done | 0 | | | a configuration change was accepted | |
//!
//! The others (pre-vote, campaign, stepped-down, stored, committed, applied, truncated, configured, snapshot-installed,
//! amnesiac, remembered, recovered, undecided, destroyed) have node, range, and term or index. Packets that carry
//! nothing but heartbeats are not in the trace. A packet has a `sent` row for each non-heartbeat message, and one
//! `delivered` or `dropped`. A message kind is an index in `Ring.messageKinds()`.
//!
//! `packet(id)` returns `{id, from, to, sentMs, count, messages: [{kind, range, term, fields: [name, text][]}]}` for
//! one of the last 2,000 non-heartbeat packets, otherwise `undefined`.
//!
//! `inspect(node)`: see [`NodeView`](trilith_sim::live::NodeView), its fields in camelCase; `setting()`: see
//! [`RingSettings`](trilith_sim::live::RingSettings); `check()`: see [`Verdict`](trilith_sim::live::Verdict). An `Option`
//! without a value is `null`.
//!
//! `script()` returns a script that reproduces the run so far, short enough for a URL. `traceHash()` is the same for
//! identical runs in every browser, in Node, and in `trilith sim --script`.

mod replies;

use bytes::Bytes;
use js_sys::{Array, Float64Array, Reflect, Uint8Array};
use serde::{Deserialize, Serialize};
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::driver::Consistency;
use trilith_sim::live::{
    Action, COLUMNS, Load, Pattern, Ring as Inner, RingOptions, kinds, message_kinds,
};
use trilith_sim::parse_sync_policy;
use trilith_store::{Error, ErrorKind};
use wasm_bindgen::prelude::*;

/// A simulated cluster. See the [module](self).
#[wasm_bindgen]
pub struct Ring {
    inner: Inner,
    dropped: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct Options {
    nodes: u32,
    n: u8,
    w: u8,
    r: u8,
    seed: u64,
    sync: String,
    memory_bytes: u32,
    memtable_bytes: u32,
    archive: bool,
}

impl Default for Options {
    fn default() -> Self {
        let defaults = RingOptions::default();
        Self {
            nodes: defaults.nodes,
            n: defaults.quorum.replica_count(),
            w: defaults.quorum.write_quorum(),
            r: defaults.quorum.read_quorum(),
            seed: defaults.seed,
            sync: "always".to_owned(),
            memory_bytes: defaults.memory_bytes,
            memtable_bytes: defaults.memtable_bytes,
            archive: defaults.archive,
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ConsistencyOptions {
    w: u8,
    r: u8,
    weak: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct LoadOptions {
    per_s: u32,
    keys: u32,
    pattern: String,
    reads: u8,
    value_bytes: u32,
}

impl Default for LoadOptions {
    fn default() -> Self {
        Self {
            per_s: 20,
            keys: 200,
            pattern: Pattern::Uniform.name().to_owned(),
            reads: 0,
            value_bytes: 16,
        }
    }
}

/// Converts an engine error to a JavaScript `Error` with a `code`.
fn to_js_error(error: Error) -> JsValue {
    let js = js_sys::Error::new(&error.to_string());
    let code = match error.kind() {
        ErrorKind::Invalid => "INVALID",
        _ => "FAILED",
    };
    // Setting a property of a new error cannot fail.
    let _ = Reflect::set(&js, &"code".into(), &code.into());
    js.into()
}

fn invalid(detail: impl ToString) -> JsValue {
    let error = Error::new(ErrorKind::Invalid, "calling the ring", detail.to_string());
    to_js_error(error)
}

fn from_js<T: for<'a> Deserialize<'a> + Default>(value: JsValue) -> Result<T, JsValue> {
    match value.is_undefined() || value.is_null() {
        true => Ok(T::default()),
        false => serde_wasm_bindgen::from_value(value).map_err(invalid),
    }
}

fn to_js<T: Serialize>(value: &T) -> Result<JsValue, JsValue> {
    let serializer = serde_wasm_bindgen::Serializer::json_compatible();
    value.serialize(&serializer).map_err(invalid)
}

fn parse_args(args: &Array) -> Result<Vec<Bytes>, JsValue> {
    let arg = |arg: JsValue| match (arg.as_string(), arg.dyn_ref::<Uint8Array>()) {
        (Some(text), _) => Ok(Bytes::from(text)),
        (None, Some(bytes)) => Ok(Bytes::from(bytes.to_vec())),
        (None, None) => Err(invalid("arguments must be strings or Uint8Arrays")),
    };
    args.iter().map(arg).collect()
}

fn micros(ms: f64) -> Result<u64, JsValue> {
    let us = ms * 1_000.0;
    match us.is_finite() && (0.0..9e15).contains(&us) {
        true => Ok(us.round() as u64),
        false => Err(invalid(format!("duration is out of range: {ms} ms"))),
    }
}

#[wasm_bindgen]
impl Ring {
    /// Opens a ring.
    pub fn open(options: JsValue) -> Result<Ring, JsValue> {
        let parsed: Options = from_js(options)?;
        let sync = parse_sync_policy(&parsed.sync).ok_or_else(|| {
            invalid(format!(
                "sync must be \"always\", \"everysec\" or \"no\", got {:?}",
                parsed.sync
            ))
        })?;
        let options = RingOptions {
            nodes: parsed.nodes,
            quorum: Quorum::new(parsed.n, parsed.w, parsed.r).map_err(to_js_error)?,
            seed: parsed.seed,
            sync,
            memory_bytes: parsed.memory_bytes,
            memtable_bytes: parsed.memtable_bytes,
            archive: parsed.archive,
        };
        let inner = Inner::open(options).map_err(to_js_error)?;
        Ok(Self { inner, dropped: 0 })
    }

    /// Opens a ring and replays a script.
    pub fn replay(script: &str) -> Result<Ring, JsValue> {
        let script = script.parse().map_err(to_js_error)?;
        let inner = Inner::replay(&script).map_err(to_js_error)?;
        Ok(Self { inner, dropped: 0 })
    }

    /// `[code, name]` of each kind of row in the trace.
    #[wasm_bindgen(js_name = eventKinds)]
    pub fn event_kinds() -> Result<JsValue, JsValue> {
        to_js(&kinds().collect::<Vec<_>>())
    }

    /// The names of message kinds, by code.
    #[wasm_bindgen(js_name = messageKinds)]
    pub fn message_kinds() -> Result<JsValue, JsValue> {
        to_js(&message_kinds())
    }

    /// The number of columns of the trace.
    #[wasm_bindgen(js_name = eventColumns)]
    pub fn event_columns() -> usize {
        COLUMNS
    }

    /// Virtual milliseconds since it was opened.
    #[wasm_bindgen(getter, js_name = nowMs)]
    pub fn now_ms(&self) -> f64 {
        self.inner.now_us() as f64 / 1e3
    }

    /// Advances virtual time.
    pub fn advance(&mut self, ms: f64) -> Result<(), JsValue> {
        self.inner.advance(micros(ms)?);
        Ok(())
    }

    /// Advances to the next scheduled event.
    pub fn step(&mut self) {
        self.inner.step();
    }

    /// Advances until the trace has a new row.
    #[wasm_bindgen(js_name = advanceToEvent)]
    pub fn advance_to_event(&mut self) {
        self.inner.advance_to_event();
    }

    /// Sends a command to a node and returns the request ID.
    pub fn ask(&mut self, node: u32, words: &Array, how: JsValue) -> Result<f64, JsValue> {
        let args = parse_args(words)?;
        let ConsistencyOptions { w, r, weak } = from_js(how)?;
        let consistency = Consistency {
            w,
            r,
            weak,
            accepts_streaming: false,
            author: None,
        };
        let id = self.perform(Action::Request {
            node,
            consistency,
            args,
        })?;
        Ok(id.unwrap_or(0.0))
    }

    /// Sends a command to a node under EXPLAIN.
    pub fn explain(&mut self, node: u32, words: &Array) -> Result<f64, JsValue> {
        let explained = Array::of1(&"EXPLAIN".into()).concat(words);
        self.ask(node, &explained, JsValue::UNDEFINED)
    }

    /// Sets the generated workload.
    pub fn load(&mut self, load: JsValue) -> Result<(), JsValue> {
        let options: LoadOptions = from_js(load)?;
        let pattern = Pattern::from_name(&options.pattern).ok_or_else(|| {
            invalid(format!(
                "pattern must be \"uniform\", \"hot\" or \"sequence\", got {:?}",
                options.pattern
            ))
        })?;
        let load = match options.per_s {
            0 => Load::default(),
            per_s => Load {
                per_s,
                keys: options.keys,
                pattern,
                reads_percent: options.reads,
                value_bytes: options.value_bytes,
            },
        };
        self.perform(Action::Load(load)).map(|_| ())
    }

    /// Kills a node's process.
    pub fn kill(&mut self, node: u32, power: Option<bool>) -> Result<(), JsValue> {
        let power = power.unwrap_or(false);
        self.perform(Action::Kill { node, power }).map(|_| ())
    }

    /// Starts a node's process; a running one is killed first.
    pub fn restart(&mut self, node: u32) -> Result<(), JsValue> {
        self.perform(Action::Restart(node)).map(|_| ())
    }

    /// Pauses a node's process.
    pub fn pause(&mut self, node: u32) -> Result<(), JsValue> {
        self.perform(Action::Pause(node)).map(|_| ())
    }

    /// Resumes a paused node.
    pub fn resume(&mut self, node: u32) -> Result<(), JsValue> {
        self.perform(Action::Resume(node)).map(|_| ())
    }

    /// Replaces a node's disk by an empty one.
    pub fn wipe(&mut self, node: u32) -> Result<(), JsValue> {
        self.perform(Action::Wipe(node)).map(|_| ())
    }

    /// Partitions the network.
    pub fn partition(&mut self, groups: JsValue) -> Result<(), JsValue> {
        let groups = serde_wasm_bindgen::from_value(groups).map_err(invalid)?;
        self.perform(Action::Partition(groups)).map(|_| ())
    }

    /// Ends the partition.
    pub fn heal(&mut self) -> Result<(), JsValue> {
        self.perform(Action::Heal).map(|_| ())
    }

    /// Delays packets.
    pub fn delay(&mut self, ms: u32, node: Option<u32>) -> Result<(), JsValue> {
        self.perform(Action::Delay { ms, node }).map(|_| ())
    }

    /// Drops a fraction of packets.
    pub fn drop(&mut self, share: f64, node: Option<u32>) -> Result<(), JsValue> {
        if !(0.0..=1.0).contains(&share) {
            return Err(invalid(format!("drop rate must be 0 to 1, got {share}")));
        }
        let permille = (share * 1_000.0).round() as u32;
        self.perform(Action::Drop { permille, node }).map(|_| ())
    }

    /// Sets the offset of a node's wall clock.
    pub fn skew(&mut self, node: u32, ms: f64) -> Result<(), JsValue> {
        let ms = ms as i64;
        self.perform(Action::Skew { node, ms }).map(|_| ())
    }

    /// Adds a node.
    #[wasm_bindgen(js_name = addNode)]
    pub fn add_node(&mut self) -> Result<(), JsValue> {
        self.perform(Action::Add).map(|_| ())
    }

    /// Moves a node's ranges to other nodes, then removes it.
    #[wasm_bindgen(js_name = drainNode)]
    pub fn drain_node(&mut self, node: u32) -> Result<(), JsValue> {
        self.perform(Action::Drain(node)).map(|_| ())
    }

    /// Sets N, W and R.
    #[wasm_bindgen(js_name = setQuorum)]
    pub fn set_quorum(&mut self, n: u8, w: u8, r: u8) -> Result<(), JsValue> {
        let quorum = Quorum::new(n, w, r).map_err(to_js_error)?;
        self.perform(Action::Quorum(quorum)).map(|_| ())
    }

    /// Performs an action in script syntax. Returns the request ID if the action is a request.
    pub fn act(&mut self, action: &str) -> Result<Option<f64>, JsValue> {
        self.perform(action.parse().map_err(to_js_error)?)
    }

    /// Returns a warning if an action could lose data despite N, W and R.
    pub fn price(&self, action: &str) -> Result<Option<String>, JsValue> {
        Ok(self.inner.risk_of(&action.parse().map_err(to_js_error)?))
    }

    fn perform(&mut self, action: Action) -> Result<Option<f64>, JsValue> {
        let request_id = self.inner.act(action).map_err(to_js_error)?;
        Ok(request_id.map(|id| id as f64))
    }

    /// Returns the replies since the last call.
    pub fn answers(&mut self) -> Array {
        let completed = self.inner.take_replies();
        completed.iter().map(replies::completed_to_js).collect()
    }

    /// The trace since the last call.
    pub fn events(&mut self) -> Float64Array {
        let (rows, dropped) = self.inner.take_events();
        self.dropped = dropped;
        Float64Array::from(rows.as_slice())
    }

    /// The number of trace rows dropped before the rows that `events()` last returned.
    #[wasm_bindgen(getter, js_name = eventsDropped)]
    pub fn events_dropped(&self) -> f64 {
        self.dropped as f64
    }

    /// Returns the current state as a flat array.
    pub fn frame(&self, with_heartbeats: Option<bool>) -> Float64Array {
        let frame = self.inner.frame(with_heartbeats.unwrap_or(false));
        Float64Array::from(frame.as_slice())
    }

    /// A packet, decoded.
    pub fn packet(&self, id: f64) -> Result<JsValue, JsValue> {
        match self.inner.packet(id as u64) {
            Some(packet) => to_js(&packet),
            None => Ok(JsValue::UNDEFINED),
        }
    }

    /// Returns the internal state of a node.
    pub fn inspect(&self, node: u32) -> Result<JsValue, JsValue> {
        to_js(&self.inner.inspect(node).map_err(to_js_error)?)
    }

    /// Returns the current configuration and injected faults.
    pub fn setting(&self) -> Result<JsValue, JsValue> {
        to_js(&self.inner.settings())
    }

    /// Checks the run so far for consistency violations.
    pub fn check(&mut self) -> Result<JsValue, JsValue> {
        to_js(&self.inner.check())
    }

    /// Returns a script that reproduces the run.
    pub fn script(&self) -> String {
        self.inner.script().to_string()
    }

    /// Returns a hash of the trace, which is the same for identical runs.
    #[wasm_bindgen(js_name = traceHash)]
    pub fn trace_hash(&self) -> String {
        self.inner.trace_hash()
    }
}
