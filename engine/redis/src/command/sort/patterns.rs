//! The patterns after BY and GET, which name a value for each element.

use bytes::Bytes;

use crate::collection::Hash;
use crate::command::state::string;
use crate::command::{KEY_BYTES_MAX, Reply, State, Stop};
use trilith_store::abort::{Abort, CacheMiss};

/// What a value that was looked up takes in memory besides its bytes.
const VALUE_BYTES: usize = 48;

#[derive(Clone, Copy)]
pub(super) enum Pattern<'a> {
    /// `#`: the element itself.
    Element,
    /// Any other pattern without `*`. It names no value.
    Constant,
    /// `prefix*suffix` names a string, and `prefix*suffix->field` a field of a hash.
    Key {
        prefix: &'a [u8],
        suffix: &'a [u8],
        field: Option<&'a [u8]>,
    },
}

impl<'a> Pattern<'a> {
    pub(super) fn parse(text: &'a [u8]) -> Self {
        let (prefix, rest) = match text.iter().position(|&byte| byte == b'*') {
            Some(star) => (&text[..star], &text[star + 1..]),
            None if text == b"#" => return Self::Element,
            None => return Self::Constant,
        };
        // An arrow at the very end is part of the key.
        let (suffix, field) = match rest.windows(3).position(|part| part.starts_with(b"->")) {
            Some(arrow) => (&rest[..arrow], Some(&rest[arrow + 2..])),
            None => (rest, None),
        };
        Self::Key {
            prefix,
            suffix,
            field,
        }
    }

    fn value(self, element: &Bytes, state: &mut State<'_>) -> Result<Option<Bytes>, Stop> {
        let (key, field) = match self {
            Self::Element => return Ok(Some(element.clone())),
            Self::Constant => return Ok(None),
            Self::Key {
                prefix,
                suffix,
                field,
            } => (Bytes::from([prefix, element, suffix].concat()), field),
        };
        Ok(match field {
            _ if key.len() > KEY_BYTES_MAX => None,
            Some(field) => state.open::<Hash>(&key)?.get(state, field)?,
            None => string(&key, state)?.map(|value| value.bytes),
        })
    }
}

/// For each element, the value of each pattern. A key of the wrong type counts as absent.
pub(super) fn look_up(
    patterns: &[Pattern<'_>],
    elements: &[Bytes],
    state: &mut State<'_>,
) -> Result<Vec<Option<Bytes>>, Stop> {
    for pattern in patterns {
        state.reserve(elements.len().saturating_mul(VALUE_BYTES))?;
        // The keys are kept if they have to be loaded.
        if let Pattern::Key { prefix, suffix, .. } = pattern {
            let lengths = elements.iter().map(Bytes::len);
            let key_len = |len| prefix.len() + len + suffix.len();
            state.reserve(lengths.map(key_len).fold(0, usize::saturating_add))?;
        }
    }
    let (mut values, mut cold_keys) = (Vec::with_capacity(elements.len()), Vec::new());
    'all: for element in elements {
        for pattern in patterns {
            match pattern.value(element, state) {
                Ok(value) => values.push(value),
                Err(Stop::Reply(reply)) if reply == Reply::WRONG_TYPE => values.push(None),
                // Going on lets the host load all cold keys at once, instead of restarting the command for each.
                Err(Stop::Halt(Abort::CacheMiss(cold))) => cold_keys.extend(cold.keys),
                // Keys were skipped, so only a run with their records can tell.
                Err(Stop::Halt(Abort::OverQuota)) if !cold_keys.is_empty() => break 'all,
                Err(stop) => return Err(stop),
            }
        }
    }
    if cold_keys.is_empty() {
        return Ok(values);
    }
    let cold = Box::new(CacheMiss {
        keys: cold_keys,
        with_value: true,
    });
    Err(Abort::CacheMiss(cold).into())
}
