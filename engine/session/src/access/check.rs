//! Whether a user may run a command, checked before anything is appended.

use bytes::Bytes;
use trilith_redis::command::table::find;
use trilith_redis::command::{Spec, explained_command_index};

use super::selector::{Selector, Use};
use super::user::User;

/// What a user may not do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Denied {
    /// To run the command.
    Command,
    /// To use the key that is this word of it.
    Key(usize),
    /// To use the channel that is this word of it.
    Channel(usize),
    /// To read the keys that this option of SORT makes from a pattern, which may be any.
    Pattern(&'static str),
}

impl User {
    /// Whether a command may be run.
    ///
    /// # Errors
    /// What of it may not be.
    pub fn check(&self, spec: &'static Spec, words: &[Bytes]) -> Result<(), Denied> {
        let mut worst = Denied::Command;
        for selector in &self.selectors {
            match selector.check(spec, words) {
                Ok(()) => return Ok(()),
                Err(denied) => worst = worst.max(denied),
            }
        }
        Err(worst)
    }
}

impl User {
    /// Whether it may be subscribed to a channel, or to a pattern of channels.
    pub fn may_hear(&self, name: &[u8], is_pattern: bool) -> bool {
        let mut selectors = self.selectors.iter();
        selectors.any(|selector| selector.allows_channel(name, is_pattern))
    }
}

impl Selector {
    fn check(&self, spec: &'static Spec, words: &[Bytes]) -> Result<(), Denied> {
        if !self.commands.allow(spec, words) {
            return Err(Denied::Command);
        }
        if let Some((inner, at)) = inner(words) {
            let denied = self.check(inner, &words[at..]).err();
            return denied.map_or(Ok(()), |denied| Err(denied.further(at)));
        }
        for (position, wanted) in keys(spec, words) {
            if !self.allows_key(&words[position], wanted) {
                return Err(Denied::Key(position));
            }
        }
        if let Some(option) = spec.pattern_option(&words[1..])
            && !self.reads_all_keys()
        {
            return Err(Denied::Pattern(option));
        }
        let (channels, is_pattern) = match spec.name {
            "subscribe" | "ssubscribe" => (1..words.len(), false),
            "psubscribe" => (1..words.len(), true),
            "publish" | "spublish" => (1..words.len().min(2), false),
            _ => (0..0, false),
        };
        for position in channels {
            if !self.allows_channel(&words[position], is_pattern) {
                return Err(Denied::Channel(position));
            }
        }
        Ok(())
    }
}

impl Denied {
    /// Counted from so many words earlier.
    fn further(self, words: usize) -> Self {
        match self {
            Self::Command | Self::Pattern(_) => self,
            Self::Key(position) => Self::Key(position + words),
            Self::Channel(position) => Self::Channel(position + words),
        }
    }
}

/// The command that a command runs, and the word that it begins with.
fn inner(words: &[Bytes]) -> Option<(&'static Spec, usize)> {
    let at = explained_command_index(words)?;
    let inner = find(words.get(at)?).filter(|inner| inner.accepts(words.len() - at))?;
    Some((inner, at))
}

/// Where the keys are among the words, and what is done with them.
fn keys(spec: &Spec, words: &[Bytes]) -> Vec<(usize, Use)> {
    let positions = spec.key_positions(words);
    positions
        .map(|position| {
            let used = spec.key_access(words, position);
            let (reads, writes) = (used.reads, used.writes);
            (position, Use { reads, writes })
        })
        .collect()
}
