//! Actions on a ring, as data: they can be written down and carried out again.

use std::fmt::{self, Write as _};
use std::str::FromStr;

use bytes::Bytes;

use super::options::{invalid, quorum_of};
use crate::named_enum::named_enum;
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::driver::Consistency;
use trilith_store::{Error, Result};

/// A machine, by its number: the first is 1.
pub type Number = u32;

/// An action on a ring. Its text is a verb and its arguments, separated by spaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// `ask NODE W/R WORD..`: a client asks a node. W and R are 0 for the cluster's setting; `0/weak` reads at once.
    Ask {
        /// The node.
        node: Number,
        /// How many replicas confirm a write or a read.
        how: Consistency,
        /// The command and its arguments. In the text, any byte that is not a letter, a digit or one of `_-.:{}*` is
        /// `%` and two hexadecimal digits.
        words: Vec<Bytes>,
    },
    /// `load RATE KEYS PATTERN READS BYTES`: generated requests, until `load 0`.
    Load(Load),
    /// `kill NODE`: its process ends; what it has written stays. `kill NODE power`: its machine loses power, and with
    /// it what was not synced.
    Kill {
        /// The node.
        node: Number,
        /// What was not synced is lost, too.
        power: bool,
    },
    /// `restart NODE`: a process starts on what is on the disk; a running one is killed first.
    Restart(Number),
    /// `pause NODE`: its process stops running, and nothing that is sent to it is lost.
    Pause(Number),
    /// `resume NODE`: ends a pause.
    Resume(Number),
    /// `wipe NODE`: its disk is lost. The machine comes back as a new node, and the cluster forgets the old one.
    Wipe(Number),
    /// `partition 1,2/3`: packets between these groups are lost. Nodes that are not named form one more group, and so
    /// do all that are added later. A new partition replaces the last.
    Partition(Vec<Vec<Number>>),
    /// `heal`: ends the partition.
    Heal,
    /// `delay MS [NODE]`: packets take up to MS longer: all, or those from and to one node. 0 ends it.
    Delay {
        /// Milliseconds.
        ms: u32,
        /// The node; none for all.
        node: Option<Number>,
    },
    /// `drop PERMILLE [NODE]`: this share of packets is lost, in thousandths. 0 ends it.
    Drop {
        /// Lost packets of a thousand.
        permille: u32,
        /// The node; none for all.
        node: Option<Number>,
    },
    /// `skew NODE MS`: sets how far its wall clock is off.
    Skew {
        /// The node.
        node: Number,
        /// Milliseconds; ahead, if positive.
        ms: i64,
    },
    /// `add`: a machine joins the cluster.
    Add,
    /// `drain NODE`: its ranges move to other nodes, then it leaves.
    Drain(Number),
    /// `quorum N W R`: sets the quorums.
    Quorum(Quorum),
}

/// Generated requests: sent at a fixed rate, whether the last was answered or not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Requests a second; 0 for none.
    pub per_s: u32,
    /// Number of keys: `user:000` and so on.
    pub keys: u32,
    /// How keys are chosen.
    pub pattern: Pattern,
    /// Percentage of requests that read.
    pub reads_percent: u8,
    /// Bytes of a value.
    pub value_bytes: u32,
}

named_enum! {
    /// How a load chooses keys.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub enum Pattern {
        /// `uniform`: any.
        #[default]
        Uniform => "uniform",
        /// `hot`: the first key in half of all cases, and any in the other.
        Hot => "hot",
        /// `sequence`: each once, in order; then the load ends.
        Sequence => "sequence",
    }
}

impl Pattern {
    /// The pattern of that name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|pattern| pattern.name() == name)
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let about = |f: &mut fmt::Formatter<'_>, node: &Option<Number>| match node {
            Some(node) => write!(f, " {node}"),
            None => Ok(()),
        };
        match self {
            Self::Ask { node, how, words } => {
                write!(f, "ask {node} {}/", how.w)?;
                match how.weak {
                    true => f.write_str("weak")?,
                    false => write!(f, "{}", how.r)?,
                }
                words.iter().try_for_each(|word| {
                    f.write_char(' ')?;
                    write_word(word, f)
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
                let names = |group: &Vec<Number>| {
                    let names: Vec<String> = group.iter().map(Number::to_string).collect();
                    names.join(",")
                };
                let groups: Vec<String> = groups.iter().map(names).collect();
                write!(f, "partition {}", groups.join("/"))
            }
            Self::Heal => f.write_str("heal"),
            Self::Delay { ms, node } => {
                write!(f, "delay {ms}")?;
                about(f, node)
            }
            Self::Drop { permille, node } => {
                write!(f, "drop {permille}")?;
                about(f, node)
            }
            Self::Skew { node, ms } => write!(f, "skew {node} {ms}"),
            Self::Add => f.write_str("add"),
            Self::Drain(node) => write!(f, "drain {node}"),
            Self::Quorum(quorum) => write!(
                f,
                "quorum {} {} {}",
                quorum.replicas(),
                quorum.acknowledge(),
                quorum.read()
            ),
        }
    }
}

fn write_word(word: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    if word.is_empty() {
        // An empty word would vanish between the spaces: a lone `%` stands for it.
        return f.write_str("%");
    }
    word.iter().try_for_each(|&byte| match byte {
        b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' => f.write_char(char::from(byte)),
        b'_' | b'-' | b'.' | b':' | b'{' | b'}' | b'*' => f.write_char(char::from(byte)),
        byte => write!(f, "%{byte:02x}"),
    })
}

fn parse_word(text: &str) -> Option<Bytes> {
    if text == "%" {
        return Some(Bytes::new());
    }
    let mut word = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((&byte, tail)) = rest.split_first() {
        rest = tail;
        if byte != b'%' {
            word.push(byte);
            continue;
        }
        let (digits, tail) = rest.split_at_checked(2)?;
        word.push(u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?);
        rest = tail;
    }
    Some(word.into())
}

impl FromStr for Action {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let words: Vec<&str> = text.split_ascii_whitespace().collect();
        parse_action(&words)
            .ok_or_else(|| invalid("reading a script", format!("invalid action {text:?}")))
    }
}

fn parse_action(words: &[&str]) -> Option<Action> {
    let number = |word: &str| word.parse::<u32>().ok();
    let optional_node = |rest: &[&str]| match rest {
        [] => Some(None),
        [node] => number(node).map(Some),
        _ => None,
    };
    Some(match *words {
        ["ask", node, how, ref words @ ..] => parse_ask(number(node)?, how, words)?,
        ["load", "0"] => Action::Load(Load::default()),
        ["load", per_s, keys, pattern, reads_percent, value_bytes] => Action::Load(Load {
            per_s: number(per_s)?,
            keys: number(keys)?,
            pattern: Pattern::named(pattern)?,
            reads_percent: number(reads_percent)?.try_into().ok()?,
            value_bytes: number(value_bytes)?,
        }),
        ["kill", node] | ["kill", node, "power"] => Action::Kill {
            node: number(node)?,
            power: words.len() == 3,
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
        ["quorum", n, w, r] => Action::Quorum(quorum_of([n, w, r].into_iter())?),
        _ => return None,
    })
}

fn parse_ask(node: Number, how: &str, words: &[&str]) -> Option<Action> {
    let (w, r) = how.split_once('/')?;
    let weak = r == "weak";
    let how = Consistency {
        accepts_streaming: false,
        author: None,
        w: w.parse().ok()?,
        r: if weak { 0 } else { r.parse().ok()? },
        weak,
    };
    let words: Vec<Bytes> = words
        .iter()
        .copied()
        .map(parse_word)
        .collect::<Option<_>>()?;
    (!words.is_empty()).then_some(Action::Ask { node, how, words })
}
