//! Actions on a ring, and their text format for recording and replay.

use std::fmt::{self, Write as _};
use std::str::FromStr;

use bytes::Bytes;

use super::options::{invalid, parse_quorum};
use crate::named_enum::named_enum;
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::driver::Consistency;
use trilith_store::{Error, Result};

/// The number of a simulated machine, starting at 1.
pub type NodeNumber = u32;

/// An action on a ring. Its text form is a verb and its arguments, separated by spaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// `ask NODE W/R ARG..`: sends a client request. W or R of 0 selects the cluster's setting; `0/weak` is a weak read.
    Request {
        /// The node that receives the request.
        node: NodeNumber,
        /// The number of replicas that must confirm a write or a read.
        consistency: Consistency,
        /// The command and its arguments. The text form percent-encodes every byte except letters, digits and `_-.:{}*`.
        args: Vec<Bytes>,
    },
    /// `load RATE KEYS PATTERN READS BYTES`: generates requests until `load 0`.
    Load(Load),
    /// `kill NODE`: kills the process; written data survives. `kill NODE power`: a power loss, which discards unsynced
    /// data.
    Kill {
        /// The node to kill.
        node: NodeNumber,
        /// Whether unsynced data is lost.
        power: bool,
    },
    /// `restart NODE`: starts a process on the existing disk, after killing the running one, if any.
    Restart(NodeNumber),
    /// `pause NODE`: suspends the process. Packets sent to it are queued.
    Pause(NodeNumber),
    /// `resume NODE`: ends a pause.
    Resume(NodeNumber),
    /// `wipe NODE`: erases the disk. The machine rejoins as a new node, and the old node is removed from the cluster.
    Wipe(NodeNumber),
    /// `partition 1,2/3`: drops packets between the groups. Unlisted nodes, including those added later, form one more
    /// group. A new partition replaces the previous one.
    Partition(Vec<Vec<NodeNumber>>),
    /// `heal`: ends the partition.
    Heal,
    /// `delay MS [NODE]`: delays packets by up to MS, either all or those to and from one node. 0 ends the delay.
    Delay {
        /// The maximum extra delay.
        ms: u32,
        /// The affected node, or `None` for all.
        node: Option<NodeNumber>,
    },
    /// `drop PERMILLE [NODE]`: drops this fraction of packets. 0 ends the packet loss.
    Drop {
        /// The loss rate, in thousandths.
        permille: u32,
        /// The affected node, or `None` for all.
        node: Option<NodeNumber>,
    },
    /// `skew NODE MS`: sets the offset of a node's wall clock.
    Skew {
        /// The affected node.
        node: NodeNumber,
        /// The offset; positive if the clock is ahead.
        ms: i64,
    },
    /// `add`: a machine joins the cluster.
    Add,
    /// `drain NODE`: moves the node's ranges to other nodes, and then removes it.
    Drain(NodeNumber),
    /// `quorum N W R`: sets the quorums.
    Quorum(Quorum),
}

/// An open-loop workload: requests are sent at a fixed rate, without waiting for replies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Requests per second; 0 disables the load.
    pub per_s: u32,
    /// Number of keys: `user:000` and so on.
    pub keys: u32,
    /// The key distribution.
    pub pattern: Pattern,
    /// Percentage of requests that read.
    pub reads_percent: u8,
    /// The size of each written value.
    pub value_bytes: u32,
}

named_enum! {
    /// The key distribution of a load.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub enum Pattern {
        /// `uniform`: all keys are equally likely.
        #[default]
        Uniform => "uniform",
        /// `hot`: half of the requests use the first key, and the rest are uniform.
        Hot => "hot",
        /// `sequence`: writes each key once, in order, and then ends the load.
        Sequence => "sequence",
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let write_node = |f: &mut fmt::Formatter<'_>, node: &Option<NodeNumber>| match node {
            Some(node) => write!(f, " {node}"),
            None => Ok(()),
        };
        match self {
            Self::Request {
                node,
                consistency,
                args,
            } => {
                write!(f, "ask {node} {}/", consistency.w)?;
                match consistency.weak {
                    true => f.write_str("weak")?,
                    false => write!(f, "{}", consistency.r)?,
                }
                args.iter().try_for_each(|arg| {
                    f.write_char(' ')?;
                    write_arg(arg, f)
                })
            }
            Self::Load(Load { per_s: 0, .. }) => f.write_str("load 0"),
            Self::Load(load) => write!(
                f,
                "load {} {} {} {} {}",
                load.per_s,
                load.keys,
                load.pattern.name(),
                load.reads_percent,
                load.value_bytes
            ),
            Self::Kill { node, power: false } => write!(f, "kill {node}"),
            Self::Kill { node, power: true } => write!(f, "kill {node} power"),
            Self::Restart(node) => write!(f, "restart {node}"),
            Self::Pause(node) => write!(f, "pause {node}"),
            Self::Resume(node) => write!(f, "resume {node}"),
            Self::Wipe(node) => write!(f, "wipe {node}"),
            Self::Partition(groups) => {
                let names = |group: &Vec<NodeNumber>| {
                    let names: Vec<String> = group.iter().map(NodeNumber::to_string).collect();
                    names.join(",")
                };
                let groups: Vec<String> = groups.iter().map(names).collect();
                write!(f, "partition {}", groups.join("/"))
            }
            Self::Heal => f.write_str("heal"),
            Self::Delay { ms, node } => {
                write!(f, "delay {ms}")?;
                write_node(f, node)
            }
            Self::Drop { permille, node } => {
                write!(f, "drop {permille}")?;
                write_node(f, node)
            }
            Self::Skew { node, ms } => write!(f, "skew {node} {ms}"),
            Self::Add => f.write_str("add"),
            Self::Drain(node) => write!(f, "drain {node}"),
            Self::Quorum(quorum) => {
                let (n, w, r) = (
                    quorum.replica_count(),
                    quorum.write_quorum(),
                    quorum.read_quorum(),
                );
                write!(f, "quorum {n} {w} {r}")
            }
        }
    }
}

fn write_arg(arg: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if arg.is_empty() {
        // An empty argument would vanish between the spaces, so it is written as a single `%`.
        return f.write_str("%");
    }
    arg.iter().try_for_each(|&byte| match byte {
        b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => f.write_char(char::from(byte)),
        b'_' | b'-' | b'.' | b':' | b'{' | b'}' | b'*' => f.write_char(char::from(byte)),
        byte => write!(f, "%{byte:02x}"),
    })
}

fn parse_arg(text: &str) -> Option<Bytes> {
    if text == "%" {
        return Some(Bytes::new());
    }
    let mut arg = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((&byte, tail)) = rest.split_first() {
        rest = tail;
        if byte != b'%' {
            arg.push(byte);
            continue;
        }
        let (digits, tail) = rest.split_at_checked(2)?;
        arg.push(u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?);
        rest = tail;
    }
    Some(arg.into())
}

impl FromStr for Action {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let tokens: Vec<&str> = text.split_ascii_whitespace().collect();
        parse_action(&tokens)
            .ok_or_else(|| invalid("reading a script", format!("invalid action {text:?}")))
    }
}

fn parse_action(tokens: &[&str]) -> Option<Action> {
    let number = |token: &str| token.parse::<u32>().ok();
    let optional_node = |rest: &[&str]| match rest {
        [] => Some(None),
        [node] => number(node).map(Some),
        _ => None,
    };
    Some(match *tokens {
        ["ask", node, levels, ref args @ ..] => parse_request(number(node)?, levels, args)?,
        ["load", "0"] => Action::Load(Load::default()),
        ["load", per_s, keys, pattern, reads_percent, value_bytes] => Action::Load(Load {
            per_s: number(per_s)?,
            keys: number(keys)?,
            pattern: Pattern::from_name(pattern)?,
            reads_percent: number(reads_percent)?.try_into().ok()?,
            value_bytes: number(value_bytes)?,
        }),
        ["kill", node] | ["kill", node, "power"] => Action::Kill {
            node: number(node)?,
            power: tokens.len() == 3,
        },
        ["restart", node] => Action::Restart(number(node)?),
        ["pause", node] => Action::Pause(number(node)?),
        ["resume", node] => Action::Resume(number(node)?),
        ["wipe", node] => Action::Wipe(number(node)?),
        ["partition", groups] => {
            let group = |group: &str| group.split(',').map(number).collect();
            Action::Partition(groups.split('/').map(group).collect::<Option<_>>()?)
        }
        ["heal"] => Action::Heal,
        ["delay", ms, ref rest @ ..] => Action::Delay {
            ms: number(ms)?,
            node: optional_node(rest)?,
        },
        ["drop", permille, ref rest @ ..] => Action::Drop {
            permille: number(permille)?,
            node: optional_node(rest)?,
        },
        ["skew", node, ms] => Action::Skew {
            node: number(node)?,
            ms: ms.parse().ok()?,
        },
        ["add"] => Action::Add,
        ["drain", node] => Action::Drain(number(node)?),
        ["quorum", n, w, r] => Action::Quorum(parse_quorum([n, w, r].into_iter())?),
        _ => return None,
    })
}

fn parse_request(node: NodeNumber, levels: &str, args: &[&str]) -> Option<Action> {
    let (w, r) = levels.split_once('/')?;
    let weak = r == "weak";
    let consistency = Consistency {
        accepts_streaming: false,
        author: None,
        w: w.parse().ok()?,
        r: if weak { 0 } else { r.parse().ok()? },
        weak,
    };
    let args: Vec<Bytes> = args.iter().copied().map(parse_arg).collect::<Option<_>>()?;
    (!args.is_empty()).then_some(Action::Request {
        node,
        consistency,
        args,
    })
}
