//! `math.random` with a state for each VM. A seed gives the same numbers as in Redis, on every platform.

use std::hash::{BuildHasher, RandomState};

use crate::stack::{Exit, Native, Stack};

pub(super) const MATH: &[(&str, Native)] = &[("random", random), ("randomseed", randomseed)];

/// The generator of POSIX's `lrand48`.
pub(crate) struct Rand48(u64);

impl Default for Rand48 {
    fn default() -> Self {
        Self(RandomState::new().hash_one(0))
    }
}

impl Rand48 {
    /// At least 0 and below 1.
    fn fraction(&mut self) -> f64 {
        self.0 = self.0.wrapping_mul(0x5_DEEC_E66D).wrapping_add(11) % (1 << 48);
        f64::from((self.0 >> 17) as i32 % i32::MAX) / f64::from(i32::MAX)
    }
}

fn random(stack: &Stack<'_>) -> Result<i32, Exit> {
    let fraction = stack.shared.session.borrow_mut().random.fraction();
    let (low, high) = match stack.top() {
        0 => {
            stack.push_number(fraction);
            return Ok(1);
        }
        1 => (1, stack.integer_argument(1)?),
        2 => (stack.integer_argument(1)?, stack.integer_argument(2)?),
        _ => return Err("wrong number of arguments".into()),
    };
    if low > high {
        return Err(stack.bad_argument(stack.top(), "interval is empty"));
    }
    let (low, high) = (f64::from(low), f64::from(high));
    stack.push_number((fraction * (high - low + 1.0)).floor() + low);
    Ok(1)
}

fn randomseed(stack: &Stack<'_>) -> Result<i32, Exit> {
    // The low bits count: seeds are often times in milliseconds.
    let seed = stack.number_argument(1)? as i64 as u32;
    stack.shared.session.borrow_mut().random = Rand48(u64::from(seed) << 16 | 0x330E);
    Ok(0)
}
