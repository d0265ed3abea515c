//! SORT's BY and GET patterns, which map each element to a value.

use bytes::Bytes;

use crate::collection::Hash;
use crate::command::state::string;
use crate::command::{MAX_KEY_BYTES, Reply, State, Stop};
use trilith_store::abort::{Abort, CacheMiss};

/// The memory overhead of each value that is looked up.
const VALUE_OVERHEAD_BYTES: usize = 48;

#[derive(Clone, Copy)]
pub(super) enum Pattern<'a> {
    /// `#`: the element itself.
    Element,
    /// Any other pattern without `*`, which yields no value.
    Constant,
    /// `prefix*suffix` refers to a string, and `prefix*suffix->field` to a hash field.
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
            _ if key.len() > MAX_KEY_BYTES => None,
            Some(field) => state.open::<Hash>(&key)?.get(state, field)?,
            None => string(&key, state)?.map(|value| value.bytes),
        })
    }
}

/// Looks up each pattern for each element. A key of the wrong type counts as absent.
pub(super) fn look_up(
    patterns: &[Pattern<'_>],
    elements: &[Bytes],
    state: &mut State<'_>,
) -> Result<Vec<Option<Bytes>>, Stop> {
    for pattern in patterns {
        state.reserve(elements.len().saturating_mul(VALUE_OVERHEAD_BYTES))?;
        // Charge for the generated key names, which stay in memory if their lookups miss the cache.
        if let Pattern::Key { prefix, suffix, .. } = pattern {
            let lengths = elements.iter().map(Bytes::len);
            let key_len = |len| prefix.len() + len + suffix.len();
            state.reserve(lengths.map(key_len).fold(0, usize::saturating_add))?;
        }
    }
    let (mut values, mut missed_keys) = (Vec::with_capacity(elements.len()), Vec::new());
    'all: for element in elements {
        for pattern in patterns {
            match pattern.value(element, state) {
                Ok(value) => values.push(value),
                Err(Stop::Reply(reply)) if reply == Reply::WRONG_TYPE => values.push(None),
                // Continuing lets the host load all missed keys at once, instead of restarting the command for each.
                Err(Stop::Abort(Abort::CacheMiss(miss))) => missed_keys.extend(miss.keys),
                // Lookups were skipped on cache misses, so only a retry with their records loaded can decide on the quota.
                Err(Stop::Abort(Abort::OverQuota)) if !missed_keys.is_empty() => break 'all,
                Err(stop) => return Err(stop),
            }
        }
    }
    if missed_keys.is_empty() {
        return Ok(values);
    }
    let miss = Box::new(CacheMiss {
        keys: missed_keys,
        with_value: true,
    });
    Err(Abort::CacheMiss(miss).into())
}
